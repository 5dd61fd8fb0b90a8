// The child processes that parse untrusted archives and file systems.
#ifndef CARCHIVE_SANDBOX_H
#define CARCHIVE_SANDBOX_H

#include <stdbool.h>

// Becomes nobody, with no-new-privileges, no core dumps and a limited address space. Keeps CAP_DAC_OVERRIDE if
// `ignores_modes`, and no other capability. Returns 0, or -1 with errno.
int covey_drop_privileges(bool ignores_modes);

// The main functions of the two modes. The arguments are those after the mode's flag.
_Noreturn void covey_read_archive(char **arguments);
_Noreturn void covey_run_tool(char **arguments);

#endif
