// Namespaces and detached mounts. Each call returns -1 with errno on failure.
#ifndef COVEY_NAMESPACES_H
#define COVEY_NAMESPACES_H

extern const int COVEY_NAMESPACE_MOUNT, COVEY_NAMESPACE_NETWORK, COVEY_NAMESPACE_IPC, COVEY_NAMESPACE_PID,
    COVEY_NAMESPACE_UTS, COVEY_NAMESPACE_CGROUP;

// Leaves the namespaces of these kinds for new ones.
int covey_unshare(int kinds);

// Enters the namespace that a file of /proc/PID/ns stands for.
int covey_enter_namespace(int descriptor);

// Makes the working directory, which is a mount point, the root of the mount namespace, and detaches the old root.
int covey_pivot_root(void);

// A descriptor of a copy of a mount, which covey_attach_mount can put into another mount namespace.
int covey_clone_mount(const char *path);
int covey_attach_mount(int descriptor, const char *target);

// Makes this process the parent of its orphaned descendants.
int covey_adopt_orphans(void);

#endif
