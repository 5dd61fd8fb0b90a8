#include "covey_jail.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/if_tun.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stddef.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "covey_descriptors.h"

// The new root is assembled over a directory that every host has, and that no jail takes files from.
#define STAGING "/sys"

// A jail is entered between clone and execve, in the parent's memory: nothing here may allocate or lock.
#define CALL(...)                                   \
    do {                                            \
        if (syscall(__VA_ARGS__) < 0) return errno; \
    } while (0)

static int make_parents(const char *path) {
    char parent[PATH_MAX];
    for (size_t length = 0; path[length] != 0; length++) {
        if (length == sizeof parent) return ENAMETOOLONG;
        parent[length] = 0;
        if (path[length] == '/' && syscall(SYS_mkdirat, AT_FDCWD, parent, 0755) < 0 && errno != EEXIST) return errno;
        parent[length] = path[length];
    }
    return 0;
}

static int add_mount(const char *source, const char *target, int is_writable) {
    struct stat facts;
    if (syscall(SYS_newfstatat, AT_FDCWD, source, &facts, 0) < 0) return errno == ENOENT ? 0 : errno;
    int error = make_parents(target);
    if (error != 0) return error;
    long made = S_ISDIR(facts.st_mode) ? syscall(SYS_mkdirat, AT_FDCWD, target, 0755)
                                       : syscall(SYS_mknodat, AT_FDCWD, target, S_IFREG, 0);
    if (made < 0 && errno != EEXIST) return errno;
    unsigned long flags = MS_NOSUID | (is_writable ? MS_NOEXEC : MS_RDONLY) | (S_ISCHR(facts.st_mode) ? 0 : MS_NODEV);
    CALL(SYS_mount, source, target, NULL, MS_BIND, NULL);
    CALL(SYS_mount, "none", target, NULL, MS_REMOUNT | MS_BIND | flags, NULL);
    return 0;
}

static int change_root(void) {
    if (syscall(SYS_pivot_root, ".", ".") == 0) {
        CALL(SYS_umount2, ".", MNT_DETACH);
        return 0;
    }
    // A host that runs from its initramfs cannot pivot.
    if (errno != EINVAL) return errno;
    CALL(SYS_chroot, ".");
    return 0;
}

int covey_enter_jail(char *const *mounts) {
    const unsigned long inert = MS_NOSUID | MS_NODEV | MS_NOEXEC;
    long mask = syscall(SYS_umask, 0);
    CALL(SYS_mount, "none", "/", NULL, MS_REC | MS_PRIVATE, NULL);
    CALL(SYS_mount, "jail", STAGING, "tmpfs", inert, "mode=755,size=4k");
    CALL(SYS_chdir, STAGING);
    CALL(SYS_mkdirat, AT_FDCWD, "proc", 0755);
    CALL(SYS_mount, "proc", "proc", "proc", inert, "subset=pid");
    CALL(SYS_mkdirat, AT_FDCWD, "dev", 0755);
    CALL(SYS_symlinkat, "/proc/self/fd", AT_FDCWD, "dev/fd");
    for (; mounts[0] != NULL; mounts += 3) {
        int error = add_mount(mounts[1], mounts[2] + 1, strcmp(mounts[0], "rw") == 0);
        if (error != 0) return error;
    }
    CALL(SYS_mount, "none", ".", NULL, MS_REMOUNT | MS_BIND | MS_RDONLY | inert, NULL);
    syscall(SYS_umask, mask);
    return change_root();
}

// The filter forbids nothing, so it need not check the architecture: a call that evades it finds no tun device.
int covey_delegate_taps(int channel) {
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_ioctl, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[1])),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, TUNSETIFF, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {sizeof code / sizeof *code, code};
    // It is closed by execve.
    int listener = (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
    if (listener < 0 || covey_send_descriptors(channel, "", 1, &listener, 1) < 0) return errno;
    CALL(SYS_close, channel);
    return 0;
}

int covey_take_tap_request(int listener, struct covey_tap_request *request) {
    struct pollfd waiting = {.fd = listener, .events = POLLIN};
    struct seccomp_notif call = {0};
    if (poll(&waiting, 1, 0) < 0) return -1;
    if (!(waiting.revents & POLLIN)) {
        errno = ENOENT;
        return -1;
    }
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) return -1;
    *request = (struct covey_tap_request){.id = call.id, .number = (int)call.data.args[0]};
    // The name is the first member of struct ifreq.
    struct iovec here = {request->name, sizeof request->name - 1};
    struct iovec there = {(void *)(uintptr_t)call.data.args[2], here.iov_len};
    return process_vm_readv((pid_t)call.pid, &here, 1, &there, 1, 0) < 0 ? -1 : 0;
}

int covey_answer_tap_request(int listener, const struct covey_tap_request *request, int tap) {
    struct seccomp_notif_addfd addition = {
        .id = request->id,
        .flags = SECCOMP_ADDFD_FLAG_SETFD,
        .srcfd = (uint32_t)tap,
        .newfd = (uint32_t)request->number,
        .newfd_flags = O_CLOEXEC,
    };
    struct seccomp_notif_resp response = {.id = request->id, .error = tap < 0 ? -EPERM : 0};
    if (tap >= 0 && ioctl(listener, SECCOMP_IOCTL_NOTIF_ADDFD, &addition) < 0) return -1;
    return ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
}
