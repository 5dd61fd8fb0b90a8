// What confines a container's processes inside their guest.
#ifndef COVEY_CONFINE_H
#define COVEY_CONFINE_H

#include <stddef.h>
#include <stdint.h>

// Devices that a cgroup may use. The kind and the access are those of linux/bpf.h; kind 0 and a number of -1 match all.
struct covey_device_rule {
    uint32_t kind, access;
    int32_t major, minor;
};

// Denies a cgroup, given as an open directory, every other device. Returns 0, or -1 with errno.
int covey_limit_devices(int cgroup, const struct covey_device_rule *rules, size_t count);

// The next three run between clone and execve, and allocate nothing. They return 0, or -1 with errno.

// Mounts a detached tree at /dev, makes /sys read-only, and covers paths. Both lists end in NULL, and a path that does
// not exist is skipped. The caller has its own mount namespace, and none of this propagates from it.
int covey_cover_kernel_files(int devices, char *const *masked, char *const *read_only);

// Refuses the system calls that would give a process with these capabilities more of them, or that reach state which
// the whole kernel has in common. It needs CAP_SYS_ADMIN.
int covey_filter_calls(uint64_t capabilities);

// Reduces the bounding set, and so what root has after its next execve.
int covey_bound_capabilities(uint64_t capabilities);

// Where the kernel's module loader is run, out of every image's reach, and the helper's path that leads there.
#define COVEY_LOADER_ROOT "/dev/.covey-loader"
#define COVEY_LOADER_HELPER "/proc/1/exe"

#endif
