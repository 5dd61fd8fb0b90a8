#include "covey_guest.h"

#include <linux/random.h>
#include <errno.h>
#include <fcntl.h>
#include <net/if.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/reboot.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "covey_confine.h"
#include "covey_intercept.h"

#define STACK_BYTES 65536

static char *first_argument;

const unsigned long COVEY_MOUNT_READ_ONLY = MS_RDONLY, COVEY_MOUNT_NO_SUID = MS_NOSUID,
                    COVEY_MOUNT_NO_DEV = MS_NODEV, COVEY_MOUNT_NO_EXEC = MS_NOEXEC, COVEY_MOUNT_MOVE = MS_MOVE,
                    COVEY_MOUNT_BIND = MS_BIND, COVEY_MOUNT_REMOUNT = MS_REMOUNT, COVEY_MOUNT_RECURSIVE = MS_REC,
                    COVEY_MOUNT_SHARED = MS_SHARED, COVEY_MOUNT_PRIVATE = MS_PRIVATE, COVEY_MOUNT_NO_ATIME = MS_NOATIME;
const int COVEY_UNMOUNT_DETACH = MNT_DETACH;

static void default_signals(void) {
    struct sigaction action;
    memset(&action, 0, sizeof action);
    action.sa_handler = SIG_DFL;
    for (int number = 1; number < 65; number++) {
        if (number != SIGKILL && number != SIGSTOP) sigaction(number, &action, NULL);
    }
}

static void unblock_signals(void) {
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
}

__attribute__((noreturn)) static void fail(struct covey_program *program, int error) {
    program->error = error;
    _exit(1);
}

// The soft limit stays below the hard one: some programs close, or allocate memory for, every possible descriptor.
static void lower_descriptor_limit(rlim_t soft) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur <= soft) return;
    limit.rlim_cur = soft;
    setrlimit(RLIMIT_NOFILE, &limit);
}

static int enter_namespaces(const struct covey_program *program) {
    const unsigned long flags = MS_NOSUID | MS_NODEV | MS_NOEXEC;
    if (program->cgroup >= 0 && write(program->cgroup, "0", 1) != 1) return -1;
    if (program->namespace_pidfd >= 0) {
        return setns(program->namespace_pidfd, CLONE_NEWNS | (program->sees_own_cgroup ? CLONE_NEWCGROUP : 0));
    }
    if (!program->creates_namespace) return 0;
    if (mount("proc", "/proc", "proc", flags, NULL) != 0) return -1;
    if (!program->sees_own_cgroup) return 0;
    if (unshare(CLONE_NEWCGROUP) != 0 || umount2("/sys/fs/cgroup", MNT_DETACH) != 0) return -1;
    return mount("cgroup2", "/sys/fs/cgroup", "cgroup2", flags, NULL);
}

static int cover_kernel_files(const struct covey_program *program, int devices) {
    if (!program->creates_namespace && unshare(CLONE_NEWNS) != 0) return -1;
    return covey_cover_kernel_files(devices, program->masked_paths, program->read_only_paths);
}

// Root keeps its capabilities until the exec. So no confined process can trace it while it is in the agent's memory.
static int limit_privileges(const struct covey_program *program) {
    if (program->filters_calls && covey_filter_calls(program->capabilities) != 0) return -1;
    if (program->limits_capabilities && covey_bound_capabilities(program->capabilities) != 0) return -1;
    return program->no_new_privileges ? prctl(PR_SET_NO_NEW_PRIVS, 1ul, 0ul, 0ul, 0ul) : 0;
}

// Runs in the caller's memory until the exec: raw system calls where glibc would signal other threads.
static int child(void *argument) {
    struct covey_program *program = argument;
    program->failed_stage = COVEY_PROGRAM_START;
    default_signals();
    setsid();
    umask(022);
    lower_descriptor_limit(65536);
    int devices = -1;
    if (program->devices != NULL) {
        devices = (int)syscall(SYS_open_tree, AT_FDCWD, program->devices, OPEN_TREE_CLONE | AT_RECURSIVE);
        if (devices < 0) fail(program, errno);
    }
    if (enter_namespaces(program) != 0) fail(program, errno);
    program->failed_stage = COVEY_PROGRAM_CONFINEMENT;
    if (devices >= 0 && cover_kernel_files(program, devices) != 0) fail(program, errno);
    program->failed_stage = COVEY_PROGRAM_START;
    // On a kernel without seccomp, the program only misses the host's changes.
    if (program->watch_channel >= 0) covey_intercept_watches(program->watch_channel);
    if (program->resets_oom_score) {
        int score = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
        if (score >= 0) {
            if (write(score, "0", 1) != 1) errno = 0;
            close(score);
        }
    }
    // First out of the way of 0 to 2, then into place: dup2 clears close-on-exec.
    int moved[3];
    for (int index = 0; index < 3; index++) {
        moved[index] = fcntl(program->descriptors[index], F_DUPFD, 10);
        if (moved[index] < 0) fail(program, errno);
    }
    for (int index = 0; index < 3; index++) {
        if (dup2(moved[index], index) < 0) fail(program, errno);
    }
    if (syscall(SYS_close_range, 3u, ~0u, 0u) != 0) fail(program, errno);
    program->failed_stage = COVEY_PROGRAM_TERMINAL;
    if (program->controls_terminal && ioctl(0, TIOCSCTTY, 0) != 0) fail(program, errno);
    program->failed_stage = COVEY_PROGRAM_LIMITS;
    for (size_t index = 0; index < program->limit_count; index++) {
        struct rlimit limit = {.rlim_cur = program->limits[index].soft, .rlim_max = program->limits[index].hard};
        if (setrlimit(program->limits[index].resource, &limit) != 0) fail(program, errno);
    }
    program->failed_stage = COVEY_PROGRAM_CONFINEMENT;
    if (limit_privileges(program) != 0) fail(program, errno);
    // First as root, as container runtimes do: the user need not be able to reach the image's working directory.
    int entered = chdir(program->folder) == 0;
    program->failed_stage = COVEY_PROGRAM_USER;
    if (geteuid() == 0 || program->user != geteuid() || program->group != getegid()) {
        if (syscall(SYS_setgroups, program->group_count, program->groups) != 0) fail(program, errno);
        if (syscall(SYS_setresgid, program->group, program->group, program->group) != 0) fail(program, errno);
        if (syscall(SYS_setresuid, program->user, program->user, program->user) != 0) fail(program, errno);
    }
    program->failed_stage = COVEY_PROGRAM_FOLDER;
    if (!entered && chdir(program->folder) != 0) fail(program, errno);
    program->failed_stage = COVEY_PROGRAM_EXEC;
    unblock_signals();
    int failure = ENOENT;
    for (char *const *path = program->candidates; *path != NULL; path++) {
        execve(*path, program->arguments, program->environment);
        if (errno != ENOENT && errno != ENOTDIR) failure = errno;
        if (errno != ENOENT && errno != ENOTDIR && errno != EACCES) break;
    }
    fail(program, failure);
}

// A process cannot change its own PID namespace, only that of the children it creates.
static pid_t clone_child(struct covey_program *program, char *stack, int *pidfd) {
    int flags = CLONE_VM | CLONE_VFORK | CLONE_PIDFD | SIGCHLD;
    if (program->creates_namespace) flags |= CLONE_NEWPID | CLONE_NEWNS;
    if (program->namespace_pidfd < 0) return clone(child, stack, flags, program, pidfd);
    int own = open("/proc/self/ns/pid", O_RDONLY | O_CLOEXEC);
    if (own < 0) return -1;
    pid_t pid = setns(program->namespace_pidfd, CLONE_NEWPID) == 0 ? clone(child, stack, flags, program, pidfd) : -1;
    int failure = errno;
    setns(own, CLONE_NEWPID);
    close(own);
    errno = failure;
    return pid;
}

pid_t covey_guest_spawn(struct covey_program *program, int *pidfd) {
    char *stack = mmap(NULL, STACK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    program->failed_stage = COVEY_PROGRAM_START;
    program->error = 0;
    if (stack == MAP_FAILED) return -1;
    sigset_t all, before;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &before);
    *pidfd = -1;
    pid_t pid = clone_child(program, stack + STACK_BYTES, pidfd);
    int failure = errno;
    sigprocmask(SIG_SETMASK, &before, NULL);
    munmap(stack, STACK_BYTES);
    if (pid < 0) {
        errno = failure;
        return -1;
    }
    if (program->error == 0) return pid;
    while (waitpid(pid, NULL, 0) < 0 && errno == EINTR) continue;
    close(*pidfd);
    *pidfd = -1;
    errno = program->error;
    return -1;
}

int covey_open_terminal(int *master, int *slave) {
    *master = open("/dev/ptmx", O_RDWR | O_NOCTTY | O_CLOEXEC | O_NONBLOCK);
    if (*master < 0) return -1;
    int unlocked = 0;
    if (ioctl(*master, TIOCSPTLCK, &unlocked) != 0 ||
        (*slave = ioctl(*master, TIOCGPTPEER, O_RDWR | O_NOCTTY | O_CLOEXEC)) < 0) {
        int failure = errno;
        close(*master);
        errno = failure;
        return -1;
    }
    return 0;
}

int covey_resize_terminal(int master, uint16_t rows, uint16_t columns) {
    struct winsize size = {.ws_row = rows, .ws_col = columns};
    return ioctl(master, TIOCSWINSZ, &size);
}

pid_t covey_guest_reap(pid_t pid, int *code, int *signal) {
    int status = 0;
    pid_t reaped = waitpid(pid, &status, WNOHANG);
    *code = WIFEXITED(status) ? WEXITSTATUS(status) : 0;
    *signal = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    return reaped;
}

pid_t covey_next_ended_child(void) {
    siginfo_t information;
    memset(&information, 0, sizeof information);
    if (waitid(P_ALL, 0, &information, WEXITED | WNOHANG | WNOWAIT) != 0) return 0;
    return information.si_pid;
}

int covey_has_children(void) {
    siginfo_t information;
    return waitid(P_ALL, 0, &information, WEXITED | WNOHANG | WNOWAIT) == 0;
}

void covey_namespace_init(void) {
    sigset_t forwarded;
    sigfillset(&forwarded);
    sigdelset(&forwarded, SIGCHLD);
    sigprocmask(SIG_SETMASK, &forwarded, NULL);
    prctl(PR_SET_NAME, "covey-init");
    // From here on the kernel reaps orphans; the loop takes those that exited earlier.
    signal(SIGCHLD, SIG_IGN);
    while (waitpid(-1, NULL, WNOHANG) > 0) continue;
    for (;;) {
        int number = sigwaitinfo(&forwarded, NULL);
        if (number > 0) kill(2, number);
    }
}

int covey_show_environment(const uint8_t *block, size_t count) {
    uint8_t *copy = mmap(NULL, count + 1, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (copy == MAP_FAILED) return -1;
    memcpy(copy, block, count);
    // The start may never lie behind the end, and the copy is below the stack that holds the original.
    if (prctl(PR_SET_MM, PR_SET_MM_ENV_START, copy, 0ul, 0ul) != 0) return -1;
    return prctl(PR_SET_MM, PR_SET_MM_ENV_END, copy + count, 0ul, 0ul);
}

int covey_unmount(const char *target, int flags) { return umount2(target, flags); }

int covey_mount(const char *source, const char *target, const char *type, unsigned long flags, const char *data) {
    return mount(source, target, type, flags, data);
}

int covey_load_module(int descriptor) { return (int)syscall(SYS_finit_module, descriptor, "", 0); }

int covey_end_machine(int reboots) { return reboot(reboots ? RB_AUTOBOOT : RB_POWER_OFF); }

int covey_take_ctrl_alt_del(void) { return reboot(RB_DISABLE_CAD); }

int covey_signal_descriptor(const int *signals, size_t count) {
    sigset_t set;
    sigemptyset(&set);
    for (size_t index = 0; index < count; index++) sigaddset(&set, signals[index]);
    if (sigprocmask(SIG_BLOCK, &set, NULL) != 0) return -1;
    return signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
}

int covey_next_signal(int descriptor) {
    struct signalfd_siginfo information;
    ssize_t got = read(descriptor, &information, sizeof information);
    if (got == (ssize_t)sizeof information) return (int)information.ssi_signo;
    return got < 0 && errno == EAGAIN ? 0 : -1;
}

int covey_first_realtime_signal(void) { return SIGRTMIN; }

void covey_ignore_broken_pipes(void) { signal(SIGPIPE, SIG_IGN); }

void covey_raise_limits(void) {
    struct rlimit descriptors = {.rlim_cur = 1048576, .rlim_max = 1048576};
    setrlimit(RLIMIT_NOFILE, &descriptors);
    struct rlimit processes = {.rlim_cur = RLIM_INFINITY, .rlim_max = RLIM_INFINITY};
    setrlimit(RLIMIT_NPROC, &processes);
}

pid_t covey_fork(void) { return fork(); }

int covey_close_inherited(void) { return (int)syscall(SYS_close_range, 3u, ~0u, 0u); }

int covey_await_child(pid_t pid) {
    for (;;) {
        pid_t ended = waitpid(pid, NULL, 0);
        if (ended == pid) return 0;
        if (ended < 0 && errno != EINTR) return -1;
    }
}

int covey_become(const char *path, char *const *arguments, char *const *environment) {
    int console = open("/dev/console", O_RDWR | O_NOCTTY);
    if (console >= 0) {
        for (int index = 0; index < 3; index++) dup2(console, index);
        if (console > 2) close(console);
    }
    default_signals();
    unblock_signals();
    lower_descriptor_limit(1024);
    return execve(path, arguments, environment);
}

void covey_guest_reap_for_ever(void) {
    for (;;) {
        if (wait(NULL) < 0) pause();
    }
}

int covey_mount_over(const char *source, const char *target) {
    int tree = (int)syscall(SYS_open_tree, AT_FDCWD, source, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    if (tree < 0) return -1;
    int result = (int)syscall(SYS_move_mount, tree, "", AT_FDCWD, target, MOVE_MOUNT_F_EMPTY_PATH);
    int failure = errno;
    close(tree);
    errno = failure;
    return result;
}

int covey_loopback_up(void) {
    int sender = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (sender < 0) return -1;
    struct ifreq request = {.ifr_name = "lo", .ifr_flags = IFF_UP | IFF_RUNNING};
    int result = ioctl(sender, SIOCSIFFLAGS, &request);
    int failure = errno;
    close(sender);
    errno = failure;
    return result;
}

int covey_set_clock(int64_t milliseconds) {
    struct timespec time = {.tv_sec = milliseconds / 1000, .tv_nsec = milliseconds % 1000 * 1000000};
    return clock_settime(CLOCK_REALTIME, &time);
}

int covey_reseed(const uint8_t *seed, size_t count) {
    struct {
        int entropy_count;
        int size;
        uint8_t bytes[64];
    } pool = {.entropy_count = 0, .size = 0};
    if (count > sizeof pool.bytes) count = sizeof pool.bytes;
    pool.entropy_count = (int)count * 8;
    pool.size = (int)count;
    memcpy(pool.bytes, seed, count);
    int device = open("/dev/urandom", O_WRONLY | O_CLOEXEC);
    if (device < 0) return -1;
    int result = ioctl(device, RNDADDENTROPY, &pool);
    if (result == 0) result = ioctl(device, RNDRESEEDCRNG);
    int failure = errno;
    explicit_bzero(&pool, sizeof pool);
    close(device);
    errno = failure;
    return result;
}

int covey_watch_opening(const char *path) {
    int descriptor = inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
    if (descriptor < 0) return -1;
    if (inotify_add_watch(descriptor, path, IN_OPEN) >= 0) return descriptor;
    int failure = errno;
    close(descriptor);
    errno = failure;
    return -1;
}

int64_t covey_since_boot(void) {
    struct timespec time;
    clock_gettime(CLOCK_BOOTTIME, &time);
    return (int64_t)time.tv_sec * 1000000000 + time.tv_nsec;
}

// The kernel runs its module loader with all capabilities, so that must not read the files of a confined container.
static void load_module_apart(char **arguments) {
    char *environment[] = {NULL};
    arguments[0] = "modprobe";
    if (chroot(COVEY_LOADER_ROOT) != 0 || chdir("/") != 0) _exit(1);
    execve("/run/covey/tools/bin/modprobe", arguments, environment);
    _exit(1);
}

// The Swift runtime looks for its folder through /proc/self/exe before any of our code runs, and aborts where /proc is
// not mounted, as in an initramfs. Its crash reporter could not run there either.
__attribute__((constructor(101))) static void spare_runtime_paths(int count, char **arguments) {
    if (count > 1 && strcmp(arguments[0], COVEY_LOADER_HELPER) == 0 && strcmp(arguments[1], "-q") == 0) {
        load_module_apart(arguments);
    }
    if (getpid() != 1 || count < 1) return;
    // The init of a PID namespace needs no Swift runtime, which could not find its arguments after setenv anyway.
    if (count == 2 && strcmp(arguments[1], "--namespace-init") == 0) covey_namespace_init();
    first_argument = arguments[0];
    setenv("SWIFT_ROOT", "/", 0);
    setenv("SWIFT_BACKTRACE", "enable=no", 0);
}

void covey_mark_for_final_kill(void) {
    if (first_argument != NULL) first_argument[0] = '@';
}
