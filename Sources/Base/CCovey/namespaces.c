#include "covey_namespaces.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

const int COVEY_NAMESPACE_MOUNT = CLONE_NEWNS, COVEY_NAMESPACE_NETWORK = CLONE_NEWNET,
          COVEY_NAMESPACE_IPC = CLONE_NEWIPC, COVEY_NAMESPACE_PID = CLONE_NEWPID, COVEY_NAMESPACE_UTS = CLONE_NEWUTS,
          COVEY_NAMESPACE_CGROUP = CLONE_NEWCGROUP;

int covey_unshare(int kinds) { return unshare(kinds); }

int covey_enter_namespace(int descriptor) { return setns(descriptor, 0); }

int covey_pivot_root(void) {
    // This stacks the old root on the new one. Source: pivot_root(2), NOTES.
    if (syscall(SYS_pivot_root, ".", ".") != 0 || umount2(".", MNT_DETACH) != 0) return -1;
    return chdir("/");
}

int covey_clone_mount(const char *path) {
    return (int)syscall(SYS_open_tree, AT_FDCWD, path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
}

int covey_attach_mount(int descriptor, const char *target) {
    return (int)syscall(SYS_move_mount, descriptor, "", AT_FDCWD, target, MOVE_MOUNT_F_EMPTY_PATH);
}

int covey_adopt_orphans(void) { return prctl(PR_SET_CHILD_SUBREAPER, 1ul); }
