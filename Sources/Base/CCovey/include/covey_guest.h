// The guest agent: programs, terminals, mounts, modules and the end of the machine.
#ifndef COVEY_GUEST_H
#define COVEY_GUEST_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

// An rlimit; all bits set is no limit.
struct covey_limit {
    int resource;
    uint64_t soft, hard;
};

// What a program is started with. The caller's memory must stay until covey_guest_spawn returns.
struct covey_program {
    char *const *candidates; // paths to try in order, NULL at the end
    char *const *arguments;
    char *const *environment;
    const char *folder;
    uint32_t user, group;
    const uint32_t *groups;
    size_t group_count;
    int descriptors[3];
    int controls_terminal; // whether descriptor 0 becomes the controlling terminal
    int resets_oom_score;
    const struct covey_limit *limits;
    size_t limit_count;
    int creates_namespace; // whether it is PID 1 of a new PID namespace, with a /proc of its own
    int namespace_pidfd;   // a process whose PID and mount namespaces it joins, or -1
    int cgroup;            // the open cgroup.procs of the cgroup that it enters, or -1
    int sees_own_cgroup;   // whether the namespaces that it creates or joins include a cgroup namespace
    int watch_channel;     // where covey_intercept_watches sends its listener, or -1
    int limits_capabilities; // whether it has only these
    uint64_t capabilities;
    int filters_calls;       // whether it gets covey_filter_calls
    int no_new_privileges;
    // If the first is not NULL: the directory that becomes its /dev, and the lists of covey_cover_kernel_files.
    // They apply to the mount namespace that it creates, or else to a copy of the one that it joins.
    const char *devices;
    char *const *masked_paths;
    char *const *read_only_paths;
    int failed_stage; // out: one of the numbers below
    int error;        // out: its errno, 0 where the program runs
};

enum {
    COVEY_PROGRAM_NONE = 0,
    COVEY_PROGRAM_START = 1,
    COVEY_PROGRAM_TERMINAL = 2,
    COVEY_PROGRAM_USER = 3,
    COVEY_PROGRAM_FOLDER = 4,
    COVEY_PROGRAM_EXEC = 5,
    COVEY_PROGRAM_LIMITS = 6,
    COVEY_PROGRAM_CONFINEMENT = 7
};

// Starts a program in a session of its own, with default signals and no other descriptor. Returns its pid with a
// pidfd, or -1 with errno and the stage.
pid_t covey_guest_spawn(struct covey_program *program, int *pidfd);

// A pseudo-terminal: the master non-blocking, both close-on-exec.
int covey_open_terminal(int *master, int *slave);
int covey_resize_terminal(int master, uint16_t rows, uint16_t columns);

// waitpid(2) decoded: returns the pid, 0 where it still runs, -1 with errno. *signal is 0 for an exit.
pid_t covey_guest_reap(pid_t pid, int *code, int *signal);

// A child that has ended and was not yet reaped; 0 where there is none.
pid_t covey_next_ended_child(void);

// Whether this process has a child, running or not yet reaped.
int covey_has_children(void);

// Acts as the init of a PID namespace: reaps orphans and forwards signals to PID 2.
__attribute__((noreturn)) void covey_namespace_init(void);

// Makes /proc/self/environ show a block of NUL-terminated variables. Returns 0, or -1 with errno.
int covey_show_environment(const uint8_t *block, size_t count);

// mount(2), finit_module(2).
int covey_unmount(const char *target, int flags);
int covey_mount(const char *source, const char *target, const char *type, unsigned long flags, const char *data);
int covey_load_module(int descriptor);

extern const unsigned long COVEY_MOUNT_READ_ONLY, COVEY_MOUNT_NO_SUID, COVEY_MOUNT_NO_DEV, COVEY_MOUNT_NO_EXEC,
    COVEY_MOUNT_MOVE, COVEY_MOUNT_BIND, COVEY_MOUNT_REMOUNT, COVEY_MOUNT_RECURSIVE, COVEY_MOUNT_SHARED,
    COVEY_MOUNT_PRIVATE, COVEY_MOUNT_NO_ATIME;
extern const int COVEY_UNMOUNT_DETACH;

// reboot(2): 0 powers off, 1 reboots. Returns only on failure.
int covey_end_machine(int reboots);

// Has Ctrl-Alt-Del come to PID 1 as SIGINT, instead of a reboot at once. Returns 0, or -1 with errno.
int covey_take_ctrl_alt_del(void);

// Blocks signals and returns a signalfd for them.
int covey_signal_descriptor(const int *signals, size_t count);

// The next signal's number of a signalfd; 0 where none waits, -1 with errno.
int covey_next_signal(int descriptor);

// The number of SIGRTMIN.
int covey_first_realtime_signal(void);

// Ignores SIGPIPE in this process.
void covey_ignore_broken_pipes(void);

// Raises the limits on descriptors and processes. Children inherit them, with a lower soft limit on descriptors.
void covey_raise_limits(void);

// fork(2), for a process with one thread.
pid_t covey_fork(void);

// Closes every descriptor but 0, 1 and 2.
int covey_close_inherited(void);

// Waits until a child has ended, and reaps it. 0, or -1 and errno.
int covey_await_child(pid_t pid);

// Makes the first argument begin with '@', so that systemd's last kill spares this process.
// Source: systemd, "Root Storage Daemons".
void covey_mark_for_final_kill(void);

// execve(2) as PID 1 hands over to an image's init: default signals, nothing blocked, the console as 0 to 2.
int covey_become(const char *path, char *const *arguments, char *const *environment);

// Reaps children for ever.
void covey_guest_reap_for_ever(void);

// Mounts a file over another, or over a link itself where the target is one (open_tree(2), move_mount(2)).
int covey_mount_over(const char *source, const char *target);

// Brings loopback up with its addresses: the kernel gives it 127.0.0.1 and ::1 by itself (netdevice(7)).
int covey_loopback_up(void);

// clock_settime(2) of the wall clock.
int covey_set_clock(int64_t milliseconds);

// Mixes up to 64 bytes into the kernel's random numbers, and makes those that follow anew. Returns 0, or -1 with errno.
// Source: random(4).
int covey_reseed(const uint8_t *seed, size_t count);

// An inotify descriptor that reports when a file is opened.
int covey_watch_opening(const char *path);

// Nanoseconds of CLOCK_BOOTTIME.
int64_t covey_since_boot(void);

#endif
