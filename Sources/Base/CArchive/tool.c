// Runs a command as nobody, in new mount, PID, network, IPC and UTS namespaces. Its root directory has only the
// system's binaries and libraries, and the paths that the arguments name:
//
//     [--ignore-modes] [--read SOURCE TARGET | --write SOURCE TARGET]... -- COMMAND [ARGUMENT]...
//
// Exits with the command's code, with 128 plus its signal, or with 125 if the sandbox cannot be set up.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sandbox.h"

// A detached copy of a host path, and where to attach it.
struct share {
    int tree;
    const char *target;
};

static const char *const system_paths[] = {
    "/bin", "/sbin", "/lib", "/lib64", "/usr/bin", "/usr/sbin", "/usr/lib", "/usr/lib64", "/usr/local/bin",
    "/usr/local/sbin", "/usr/local/lib", "/etc/ld.so.cache", "/dev/null", "/dev/urandom",
};
#define SYSTEM_PATH_COUNT (sizeof system_paths / sizeof *system_paths)

static int require(int result, const char *call, const char *subject) {
    if (result >= 0) return result;
    fprintf(stderr, "%s %s: %s\n", call, subject, strerror(errno));
    _exit(125);
}

static bool is_directory(int tree) {
    struct stat facts;
    require(fstat(tree, &facts), "fstat", "a mount");
    return S_ISDIR(facts.st_mode);
}

static struct share copy_mount(const char *source, const char *target, bool is_writable) {
    int tree = require(open_tree(AT_FDCWD, source, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_RECURSIVE), "open", source);
    struct mount_attr attributes = {.attr_set = MOUNT_ATTR_NOSUID};
    if (!is_writable) attributes.attr_set |= MOUNT_ATTR_RDONLY;
    // An unpacked image can contain a device node for any device of the host.
    if (is_directory(tree)) attributes.attr_set |= MOUNT_ATTR_NODEV;
    require(mount_setattr(tree, "", AT_EMPTY_PATH | AT_RECURSIVE, &attributes, sizeof attributes), "restrict", source);
    return (struct share){tree, target};
}

static void create(const char *path, bool as_directory) {
    int result = as_directory ? mkdir(path, 0755) : mknod(path, S_IFREG | 0644, 0);
    if (result < 0 && errno != EEXIST) require(result, "create", path);
}

static void attach(struct share share) {
    for (const char *end = strchr(share.target + 1, '/'); end != NULL; end = strchr(end + 1, '/'))
        create(strndupa(share.target, (size_t)(end - share.target)), true);
    create(share.target, is_directory(share.tree));
    require(move_mount(share.tree, "", AT_FDCWD, share.target, MOVE_MOUNT_F_EMPTY_PATH), "mount", share.target);
}

// Returns in the child. The parent exits with the child's status.
static void continue_in_child(void) {
    int child = require(fork(), "fork", "the sandbox"), status;
    if (child == 0) return;
    require((int)TEMP_FAILURE_RETRY(waitpid(child, &status, 0)), "wait for", "the sandbox");
    _exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
}

void covey_run_tool(char **arguments) {
    require(unshare(CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET | CLONE_NEWIPC | CLONE_NEWUTS), "create", "namespaces");
    require(mount("none", "/", NULL, MS_REC | MS_SLAVE, NULL), "stop propagation of", "/");
    size_t capacity = SYSTEM_PATH_COUNT, count = 0;
    for (char **argument = arguments; *argument != NULL; argument++) capacity++;
    struct share shares[capacity];
    for (size_t index = 0; index < SYSTEM_PATH_COUNT; index++)
        if (access(system_paths[index], F_OK) == 0)
            shares[count++] = copy_mount(system_paths[index], system_paths[index], false);
    bool ignores_modes = *arguments != NULL && strcmp(*arguments, "--ignore-modes") == 0;
    for (arguments += ignores_modes; arguments[0] && strcmp(arguments[0], "--") != 0; arguments += 3) {
        if (!arguments[1] || !arguments[2] || !*arguments[2]) _exit(125);
        shares[count++] = copy_mount(arguments[1], arguments[2], strcmp(arguments[0], "--write") == 0);
    }
    if (!arguments[0] || !arguments[1]) _exit(125);

    // The new root needs any mount point, and this one exists. The kernel refuses user namespaces after chroot(2).
    umask(022);
    require(mount("none", "/proc", "tmpfs", MS_NOSUID | MS_NODEV, "mode=755"), "mount", "tmpfs");
    require(chroot("/proc"), "chroot", "tmpfs");
    require(chdir("/"), "chdir", "/");
    for (size_t index = 0; index < count; index++) attach(shares[index]);
    struct mount_attr read_only = {.attr_set = MOUNT_ATTR_RDONLY};
    require(mount_setattr(AT_FDCWD, "/", 0, &read_only, sizeof read_only), "restrict", "/");
    require(close_range(3, ~0U, 0), "close", "descriptors");

    // The namespace's first process is ours and stays in the process group. When it exits, the kernel kills the rest.
    continue_in_child();
    require(prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0), "set", "the death signal");
    continue_in_child();
    require(covey_drop_privileges(ignores_modes), "drop", "privileges");
    require(execv(arguments[1], arguments + 1), "execute", arguments[1]);
    _exit(125);
}
