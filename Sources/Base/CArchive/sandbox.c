#define _GNU_SOURCE
#include "sandbox.h"

#include <errno.h>
#include <grp.h>
#include <linux/capability.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#define NOBODY 65534
#define ADDRESS_SPACE (8ULL << 30)

// A parser is this binary, executed again through /proc/self/exe, so it always matches the daemon, also during an
// upgrade. As a constructor it runs before main and before any thread starts, in every binary that links this target.
// glibc passes main's arguments to constructors.
__attribute__((constructor)) static void enter_mode(int count, char **arguments) {
    if (count < 2) return;
    if (strcmp(arguments[1], "--internal-read-archive") == 0) covey_read_archive(arguments + 2);
    if (strcmp(arguments[1], "--internal-run-tool") == 0) covey_run_tool(arguments + 2);
}

int covey_drop_privileges(bool ignores_modes) {
    const struct rlimit none = {0, 0};
    struct rlimit memory;
    if (getrlimit(RLIMIT_AS, &memory) < 0) return -1;
    if (memory.rlim_cur > ADDRESS_SPACE) memory.rlim_cur = ADDRESS_SPACE;
    memory.rlim_max = memory.rlim_cur;
    if (setrlimit(RLIMIT_CORE, &none) < 0 || setrlimit(RLIMIT_AS, &memory) < 0) return -1;
    for (int capability = 0; capability < 64; capability++) {
        if (ignores_modes && capability == CAP_DAC_OVERRIDE) continue;
        if (prctl(PR_CAPBSET_DROP, capability, 0, 0, 0) < 0 && errno != EINVAL) return -1;
    }
    unsigned kept = ignores_modes ? 1U << CAP_DAC_OVERRIDE : 0;
    struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
    struct __user_cap_data_struct sets[2] = {{kept, kept, kept}, {0, 0, 0}};
    if (prctl(PR_SET_KEEPCAPS, 1, 0, 0, 0) < 0 || setgroups(0, NULL) < 0 || setresgid(NOBODY, NOBODY, NOBODY) < 0 ||
        setresuid(NOBODY, NOBODY, NOBODY) < 0 || syscall(SYS_capset, &header, sets) < 0)
        return -1;
    if (ignores_modes && prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, CAP_DAC_OVERRIDE, 0, 0) < 0) return -1;
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
}
