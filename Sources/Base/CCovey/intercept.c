#include "covey_intercept.h"

#include <errno.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "covey_descriptors.h"

#ifndef SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
#define SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV (1UL << 5)
#endif

int covey_intercept_watches(int channel) {
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, arch)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, AUDIT_ARCH_X86_64, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_inotify_add_watch, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {sizeof code / sizeof *code, code};
    const unsigned long flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    // Linux has the further flag since 5.19. It keeps signals from interrupting a call that is being answered.
    long made = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, &program);
    if (made < 0 && errno == EINVAL) made = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
    if (made < 0) return -1;
    int listener = (int)made;
    ssize_t sent = covey_send_descriptors(channel, "l", 1, &listener, 1);
    close(listener);
    return sent < 0 ? -1 : 0;
}

int covey_next_watch_call(int listener, struct covey_watch_call *call) {
    struct seccomp_notif request = {0};
    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &request) != 0) return -1;
    *call = (struct covey_watch_call){
        .id = request.id,
        .thread = (int32_t)request.pid,
        .descriptor = (int32_t)request.data.args[0],
        .path = request.data.args[1],
        .mask = (uint32_t)request.data.args[2],
    };
    return 0;
}

int covey_answer_watch_call(int listener, uint64_t id, int watch) {
    struct seccomp_notif_resp response = {.id = id};
    if (watch < 0) {
        response.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
    } else {
        response.val = watch;
    }
    return ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
}

int covey_take_descriptor(int32_t process, int descriptor) {
    int pidfd = covey_pidfd_open(process);
    if (pidfd < 0) return -1;
    int copy = (int)syscall(SYS_pidfd_getfd, pidfd, descriptor, 0);
    int failure = errno;
    close(pidfd);
    errno = failure;
    return copy;
}
