#include "covey_spawn.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/capability.h>
#include <linux/close_range.h>
#include <linux/filter.h>
#include <linux/futex.h>
#include <linux/mount.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "covey_jail.h"

#define STACK_SIZE (64 * 1024)
#define KERNEL_SIGNAL_COUNT 64
// For the opening of a folder, and then for the end of a process that was killed over it.
#define FOLDER_SECONDS 5
#define END_MILLISECONDS 1000

// Lies above the child's stack, and is there as long as that.
struct child {
    const struct covey_spawn *request;
    pid_t pid;
    volatile int error;
    volatile int stage;
    // With COVEY_SPAWN_SERVE: whether it is in our memory still. The kernel clears it (CLONE_CHILD_CLEARTID).
    volatile pid_t is_here;
    struct child *next;
};

// The child shares our memory and our thread's C library state: it makes raw system calls only. glibc's setresuid
// and setgroups would signal our other threads.
#define CALL(...)                                  \
    do {                                           \
        if (syscall(__VA_ARGS__) < 0) return errno; \
    } while (0)

struct kernel_sigaction {
    void *handler;
    unsigned long flags;
    void *restorer;
    uint64_t mask;
};

static int join_groups(const struct covey_spawn *request) {
    for (size_t index = 0; index < request->group_count; index++) CALL(SYS_write, request->groups[index], "0", 1);
    return 0;
}

static int set_limits(const struct covey_spawn *request) {
    struct rlimit none = {0, 0}, files = {request->open_files, request->open_files};
    if (!(request->flags & (COVEY_SPAWN_CONFINE | COVEY_SPAWN_SERVE))) return 0;
    CALL(SYS_prlimit64, 0, RLIMIT_CORE, &none, NULL);
    if (request->open_files > 0) CALL(SYS_prlimit64, 0, RLIMIT_NOFILE, &files, NULL);
    return 0;
}

// First every source above all numbers in use, then each to its target: no order of dup2 alone serves every
// permutation.
static int place_descriptors(const struct covey_spawn *request) {
    int above = 3, copies[128];
    if (request->descriptor_count > 128) return EINVAL;
    for (size_t index = 0; index < request->descriptor_count; index++)
        if (request->targets[index] >= above) above = request->targets[index] + 1;
    for (size_t index = 0; index < request->descriptor_count; index++) {
        copies[index] = (int)syscall(SYS_fcntl, request->sources[index], F_DUPFD, above);
        if (copies[index] < 0) return errno;
    }
    int next = 0;
    for (size_t index = 0; index < request->descriptor_count; index++) {
        int target = request->targets[index];
        CALL(SYS_dup3, copies[index], target, 0);
        if (target > next) CALL(SYS_close_range, next, target - 1, 0);
        next = target + 1;
    }
    CALL(SYS_close_range, next, ~0U, 0);
    return 0;
}

static int reset_signals(void) {
    struct kernel_sigaction standard = {0};
    uint64_t none = 0;
    for (int signal = 1; signal <= KERNEL_SIGNAL_COUNT; signal++)
        if (signal != SIGKILL && signal != SIGSTOP)
            CALL(SYS_rt_sigaction, signal, &standard, NULL, sizeof standard.mask);
    CALL(SYS_rt_sigprocmask, SIG_SETMASK, &none, NULL, sizeof none);
    return 0;
}

static int drop_privileges(const struct covey_spawn *request) {
    struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
    struct __user_cap_data_struct nothing[2] = {{0}};
    for (int capability = 0; capability < 64; capability++)
        if (syscall(SYS_prctl, PR_CAPBSET_DROP, capability, 0, 0, 0) < 0) {
            if (errno != EINVAL) return errno;
            break;
        }
    CALL(SYS_prctl, PR_CAP_AMBIENT, PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0);
    CALL(SYS_setgroups, request->supplementary_count, request->supplementary);
    CALL(SYS_setresgid, request->group, request->group, request->group);
    CALL(SYS_setresuid, request->user, request->user, request->user);
    CALL(SYS_capset, &header, nothing);
    CALL(SYS_prctl, PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    return 0;
}

#if defined(__x86_64__)
#define OWN_ARCHITECTURE AUDIT_ARCH_X86_64
#elif defined(__aarch64__)
#define OWN_ARCHITECTURE AUDIT_ARCH_AARCH64
#endif

static int is_file(int descriptor) {
    struct stat facts;
    return syscall(SYS_fstat, descriptor, &facts) == 0 && S_ISREG(facts.st_mode);
}

// The folder, if the user's rights reach it; -1 with errno. Where the file system user is not root, the
// kernel takes all capabilities over files away for so long (capabilities(7)).
static int open_folder(const struct covey_spawn *request) {
    syscall(SYS_setfsgid, request->group);
    syscall(SYS_setfsuid, request->user);
    int folder = (int)syscall(SYS_openat, AT_FDCWD, request->folder, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0 && errno == ENOTDIR) {
        int file = (int)syscall(SYS_openat, AT_FDCWD, request->folder, O_PATH | O_CLOEXEC);
        if (file >= 0 && is_file(file)) folder = file;
    }
    int error = errno;
    syscall(SYS_setfsuid, 0);
    syscall(SYS_setfsgid, 0);
    errno = error;
    return folder;
}

// Whether the root of the user namespace may read the folder, which one of the user's subordinate ids may own.
static int check_folder(int folder) {
    CALL(SYS_faccessat2, folder, "", is_file(folder) ? R_OK : R_OK | X_OK, AT_EMPTY_PATH | AT_EACCESS);
    return 0;
}

// Puts the folder into a mount namespace that belongs to the host's root: where that is copied into a user namespace, the
// kernel locks the attributes.
static int mount_folder(const struct covey_spawn *request, int folder) {
    struct mount_attr attributes = {.attr_set = MOUNT_ATTR_NODEV | MOUNT_ATTR_NOSUID};
    if (request->folder_is_read_only) attributes.attr_set |= MOUNT_ATTR_RDONLY;
    int tree = (int)syscall(
        SYS_open_tree, folder, "", AT_EMPTY_PATH | AT_RECURSIVE | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    if (tree < 0) return errno;
    CALL(SYS_mount_setattr, tree, "", AT_EMPTY_PATH | AT_RECURSIVE, &attributes, sizeof attributes);
    const char *target = COVEY_SERVED_FOLDER;
    if (is_file(folder)) {
        // A read-only directory of its own, so that the server cannot reach the file's siblings.
        target = COVEY_SERVED_FOLDER "/" COVEY_SERVED_FILE;
        CALL(SYS_mount, "none", COVEY_SERVED_FOLDER, "tmpfs", 0, "mode=755,size=4k");
        CALL(SYS_mknodat, AT_FDCWD, target, S_IFREG | 0600, 0);
        CALL(SYS_mount, "none", COVEY_SERVED_FOLDER, NULL, MS_REMOUNT | MS_RDONLY, NULL);
    }
    CALL(SYS_move_mount, tree, "", AT_FDCWD, target, MOVE_MOUNT_F_EMPTY_PATH);
    return 0;
}

static int leave_mounts(const struct covey_spawn *request) {
    CALL(SYS_setgroups, request->supplementary_count, request->supplementary);
    CALL(SYS_unshare, CLONE_NEWNS);
    CALL(SYS_mount, "none", "/", NULL, MS_REC | MS_PRIVATE, NULL);
    return 0;
}

// Takes just the rights of a namespace's root: outside, those of an ordinary user.
static int enter_namespace(const struct covey_spawn *request) {
    CALL(SYS_setns, request->user_namespace, CLONE_NEWUSER);
    CALL(SYS_setresgid, 0, 0, 0);
    CALL(SYS_setresuid, 0, 0, 0);
    CALL(SYS_unshare, CLONE_NEWNS);
    return 0;
}

#ifndef SYS_fchmodat2
#define SYS_fchmodat2 452
#endif

// Of a system call, the number or the lower half of an argument.
#define FILTERED(member) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, member))
#define ON_CALL(number, forward) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, number, forward, 0)

// Two bounds on what serves the folder. Debian's virtiofsd drops its supplementary groups, and would reach less than its
// user then: setgroups(2) is to succeed and do nothing. And no guest leaves a program on the host that others would run
// with its owner's rights: modes with S_ISUID are refused. Those with S_ISGID are not, since folders have it for another
// reason, and a filter does not see what a mode is for. Source: seccomp(2).
static int filter_calls(void) {
    struct sock_filter code[] = {
        FILTERED(arch),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, OWN_ARCHITECTURE, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
        FILTERED(nr),
        // openat2 keeps its mode where a filter cannot read it. On ENOSYS callers fall back to the calls below.
        ON_CALL(SYS_openat2, 16),
        ON_CALL(SYS_fchmodat2, 8),
        ON_CALL(SYS_setgroups, 13),
        ON_CALL(SYS_fchmod, 4),
        ON_CALL(SYS_fchmodat, 5),
        ON_CALL(SYS_mknodat, 4),
        ON_CALL(SYS_openat, 5),
        BPF_STMT(BPF_JMP | BPF_JA, 6),
        FILTERED(args[1]),
        BPF_STMT(BPF_JMP | BPF_JA, 3),
        FILTERED(args[2]),
        BPF_STMT(BPF_JMP | BPF_JA, 1),
        FILTERED(args[3]),
        BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, S_ISUID, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
    };
    struct sock_fprog program = {sizeof code / sizeof *code, code};
    CALL(SYS_prctl, PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    CALL(SYS_seccomp, SECCOMP_SET_MODE_FILTER, 0, &program);
    return 0;
}

#define STAGE(name, call)                            \
    do {                                             \
        child->stage = COVEY_STAGE_##name;           \
        if ((child->error = (call)) != 0) goto fail; \
    } while (0)

static int execute(const struct covey_spawn *request) {
    syscall(SYS_execve, request->path, request->arguments, request->environment);
    return errno;
}

static int enter(void *argument) {
    struct child *child = argument;
    const struct covey_spawn *request = child->request;
    child->stage = COVEY_STAGE_SESSION;
    if (syscall(SYS_setsid) < 0) {
        child->error = errno;
        goto fail;
    }
    syscall(SYS_umask, 077);
    STAGE(CGROUP, join_groups(request));
    STAGE(LIMITS, set_limits(request));
    if (request->flags & COVEY_SPAWN_SERVE) {
        STAGE(NAMESPACE, leave_mounts(request));
        child->stage = COVEY_STAGE_FOLDER;
        int folder = open_folder(request);
        if (folder < 0) {
            child->error = errno;
            goto fail;
        }
        STAGE(FOLDER_MOUNT, mount_folder(request, folder));
        STAGE(NAMESPACE, enter_namespace(request));
        STAGE(FOLDER, check_folder(folder));
    }
    int is_jailed = (request->flags & COVEY_SPAWN_JAIL) != 0;
    if (is_jailed) STAGE(JAIL, covey_enter_jail(request->mounts));
    STAGE(DESCRIPTORS, place_descriptors(request));
    child->stage = COVEY_STAGE_DIRECTORY;
    if (syscall(SYS_chdir, request->directory) < 0) {
        child->error = errno;
        goto fail;
    }
    STAGE(SESSION, reset_signals());
    if (request->flags & COVEY_SPAWN_CONFINE) STAGE(PRIVILEGES, drop_privileges(request));
    if (request->flags & COVEY_SPAWN_SERVE) STAGE(PRIVILEGES, filter_calls());
    if (is_jailed && request->tap_channel >= 0) STAGE(TAPS, covey_delegate_taps(request->tap_channel));
    STAGE(EXEC, execute(request));
fail:
    syscall(SYS_exit_group, 127);
    return 0;
}

// The parent of a detached process: gone once the process runs.
static int enter_detached(void *argument) {
    struct child *child = argument;
    child->pid = clone(enter, (char *)child - STACK_SIZE / 2, CLONE_VM | CLONE_VFORK | SIGCHLD, child);
    if (child->pid < 0) child->error = errno;
    syscall(SYS_exit_group, 0);
    return 0;
}

static void free_stack(struct child *child) { munmap((char *)(child + 1) - STACK_SIZE, STACK_SIZE); }

// Children that were killed while a file system held them in the kernel. None of them runs our code again, but the
// kernel writes to its record when it ends at last.
static struct child *held;
static pthread_mutex_t held_lock = PTHREAD_MUTEX_INITIALIZER;

static void hold_on(struct child *child) {
    pthread_mutex_lock(&held_lock);
    child->next = held;
    held = child;
    pthread_mutex_unlock(&held_lock);
}

static void reap_held(void) {
    pthread_mutex_lock(&held_lock);
    for (struct child **place = &held; *place != NULL;) {
        struct child *child = *place;
        if (waitpid(child->pid, NULL, WNOHANG) == 0) {
            place = &child->next;
        } else {
            *place = child->next;
            free_stack(child);
        }
    }
    pthread_mutex_unlock(&held_lock);
}

// Waits as CLONE_VFORK does, until the child has called execve or ended, but not for ever: the file system of its
// folder may not answer. Then the child is killed, which the kernel may put off. Returns 0 or an errno.
static int await_server(struct child *child, int pidfd) {
    const struct timespec patience = {.tv_sec = FOLDER_SECONDS};
    while (child->is_here) {
        if (syscall(SYS_futex, &child->is_here, FUTEX_WAIT, 1, &patience, NULL, 0) == 0 || errno != ETIMEDOUT) continue;
        if (child->stage != COVEY_STAGE_FOLDER && child->stage != COVEY_STAGE_FOLDER_MOUNT) continue;
        struct pollfd end = {.fd = pidfd, .events = POLLIN};
        syscall(SYS_pidfd_send_signal, pidfd, SIGKILL, NULL, 0);
        poll(&end, 1, END_MILLISECONDS);
        child->stage = COVEY_STAGE_FOLDER;
        return ETIMEDOUT;
    }
    return child->error;
}

int covey_spawn(const struct covey_spawn *request, pid_t *pid, int *pidfd, int *stage) {
    int detach = (request->flags & COVEY_SPAWN_DETACH) != 0, descriptor = -1, status;
    int serves = !detach && (request->flags & COVEY_SPAWN_SERVE) != 0;
    if (serves) reap_held();
    char *stack = mmap(NULL, STACK_SIZE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (stack == MAP_FAILED) return errno;
    struct child *child = (struct child *)(stack + STACK_SIZE) - 1;
    *child = (struct child){.request = request, .is_here = serves};
    int flags = CLONE_VM | CLONE_PIDFD | SIGCHLD | (serves ? CLONE_CHILD_CLEARTID : CLONE_VFORK);
    if (request->flags & COVEY_SPAWN_ISOLATE) flags |= CLONE_NEWNET | CLONE_NEWIPC | CLONE_NEWUTS;
    if (request->flags & COVEY_SPAWN_JAIL) flags |= CLONE_NEWNS | CLONE_NEWPID;
    // No handler of ours may run in the child, on our memory.
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, &before);
    pid_t started = clone(detach ? enter_detached : enter, child, flags, child, &descriptor, NULL, &child->is_here);
    int error = started < 0 ? errno : serves ? await_server(child, descriptor) : child->error;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    *stage = child->stage;
    if (error == 0) {
        *pid = detach ? child->pid : started;
        *pidfd = detach ? -1 : descriptor;
    }
    if (started > 0 && (detach || error != 0)) {
        close(descriptor);
        if (child->is_here) {
            child->pid = started;
            hold_on(child);
            return error;
        }
        while (waitpid(started, &status, 0) < 0 && errno == EINTR) continue;
    }
    free_stack(child);
    return error;
}

static int write_map(pid_t pid, const char *name, const char *map) {
    char path[48];
    snprintf(path, sizeof path, "/proc/%d/%s", (int)pid, name);
    int file = open(path, O_WRONLY | O_CLOEXEC);
    if (file < 0) return -1;
    ssize_t written = write(file, map, strlen(map));
    int error = errno;
    close(file);
    errno = error;
    return written < 0 ? -1 : 0;
}

// Holds a namespace until it is killed. It shares our memory, so it does nothing else.
static int hold(void *unused) {
    (void)unused;
    for (;;) syscall(SYS_pause);
}

int covey_make_user_namespace(const char *uid_map, const char *gid_map) {
    char path[48];
    int descriptor = -1, pidfd = -1;
    char *stack = mmap(NULL, STACK_SIZE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (stack == MAP_FAILED) return -1;
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, &before);
    pid_t pid = clone(hold, stack + STACK_SIZE, CLONE_VM | CLONE_NEWUSER | CLONE_PIDFD | SIGCHLD, NULL, &pidfd);
    int error = errno;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (pid > 0) {
        snprintf(path, sizeof path, "/proc/%d/ns/user", (int)pid);
        if (write_map(pid, "uid_map", uid_map) == 0 && write_map(pid, "gid_map", gid_map) == 0)
            descriptor = open(path, O_RDONLY | O_CLOEXEC);
        error = errno;
        syscall(SYS_pidfd_send_signal, pidfd, SIGKILL, NULL, 0);
        while (waitpid(pid, NULL, 0) < 0 && errno == EINTR) continue;
        close(pidfd);
    }
    munmap(stack, STACK_SIZE);
    errno = error;
    return descriptor;
}

int covey_reap(int pidfd, int *value) {
    siginfo_t information = {0};
    if (waitid(P_PIDFD, (id_t)pidfd, &information, WEXITED | WNOHANG) < 0) return -1;
    if (information.si_pid == 0) return 0;
    *value = information.si_status;
    return information.si_code == CLD_EXITED ? 1 : 2;
}
