// Jails: a root directory with only some files of the host, and taps for a process in an empty network namespace.
#ifndef COVEY_JAIL_H
#define COVEY_JAIL_H

#include <stdint.h>

// Replaces the root of a process that has its own mount and PID namespaces by a read-only tmpfs with /proc and /dev/fd.
// `mounts` ends with NULL, and has three strings for each: "ro" or "rw", the host's path, and the absolute path in the
// jail. Paths that the host lacks are left out. Returns 0 or an errno.
int covey_enter_jail(char *const *mounts);

// Makes each TUNSETIFF of this process wait for another process, which gets a seccomp listener over the socket
// `channel`. The socket is closed. Needs no_new_privs. Returns 0 or an errno. Source: seccomp_unotify(2).
int covey_delegate_taps(int channel);

struct covey_tap_request {
    uint64_t id;
    // The number, in the asking process, of the descriptor that is to become the tap.
    int number;
    // Ends with NUL.
    char name[16];
};

// Takes a waiting request without blocking. Returns 0, or -1 with errno: ENOENT if there is none.
int covey_take_tap_request(int listener, struct covey_tap_request *request);

// Answers with an open tap, or with EPERM if `tap` is negative. Returns 0, or -1 with errno.
int covey_answer_tap_request(int listener, const struct covey_tap_request *request, int tap);

#endif
