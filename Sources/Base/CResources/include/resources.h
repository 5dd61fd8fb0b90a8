// Files that are compiled into the program.
#pragma once

#include <stddef.h>

typedef struct {
    const char *name;
    const char *text;
} covey_text_file;

// The web console's files. The last entry has no name.
extern const covey_text_file *const covey_console_files;

// The Python programs of the code interpreter.
extern const char *const covey_interpreter_server;
extern const char *const covey_interpreter_kernel;
