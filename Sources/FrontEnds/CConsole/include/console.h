// The web console, which is compiled into the program.
#pragma once

#include <stddef.h>

typedef struct {
    const char *name;
    const char *text;
} covey_text_file;

// The web console's files. The last entry has no name.
extern const covey_text_file *const covey_console_files;
