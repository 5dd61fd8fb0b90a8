#include "covey_watch.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <linux/securebits.h>
#include <stdio.h>
#include <string.h>
#include <sys/fanotify.h>
#include <sys/prctl.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef AT_HANDLE_FID
#define AT_HANDLE_FID 0x200
#endif

// glibc's wrappers would change every thread.
int covey_act_as(uint32_t user, uint32_t group, const uint32_t *groups, size_t count) {
    if (syscall(SYS_setgroups, count, groups) != 0 || syscall(SYS_setresgid, -1, group, -1) != 0) return -1;
    return (int)syscall(SYS_setresuid, -1, user, -1);
}

int covey_create_files_as(uint32_t user, uint32_t group) {
    if (syscall(SYS_prctl, PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0, 0, 0) != 0) return -1;
    syscall(SYS_setfsgid, group);
    syscall(SYS_setfsuid, user);
    return 0;
}

int covey_rename_new(const char *old, const char *fresh) {
    return (int)syscall(SYS_renameat2, AT_FDCWD, old, AT_FDCWD, fresh, RENAME_NOREPLACE);
}

int covey_locate(const char *path) {
    struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_NO_MAGICLINKS};
    return (int)syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof how);
}

int covey_watch_open(void) {
    return fanotify_init(FAN_CLOEXEC | FAN_NONBLOCK | FAN_REPORT_DFID_NAME | FAN_UNLIMITED_MARKS, O_RDONLY);
}

int covey_watch_directory(int group, int directory, uint8_t *key) {
    const uint64_t changes = FAN_CREATE | FAN_DELETE | FAN_MOVE | FAN_MODIFY | FAN_ATTRIB;
    if (fanotify_mark(group, FAN_MARK_ADD, changes | FAN_ONDIR | FAN_EVENT_ON_CHILD, directory, NULL) != 0) return -1;
    struct statfs system;
    if (fstatfs(directory, &system) != 0) return -1;
    _Alignas(struct file_handle) uint8_t storage[sizeof(struct file_handle) + MAX_HANDLE_SZ];
    struct file_handle *handle = (struct file_handle *)storage;
    int mount;
    handle->handle_bytes = MAX_HANDLE_SZ;
    // Linux has that flag since 6.5.
    if (name_to_handle_at(directory, "", handle, &mount, AT_EMPTY_PATH | AT_HANDLE_FID) != 0 &&
        name_to_handle_at(directory, "", handle, &mount, AT_EMPTY_PATH) != 0)
        return -1;
    size_t length = sizeof *handle + handle->handle_bytes;
    memcpy(key, &system.f_fsid, sizeof system.f_fsid);
    memcpy(key + sizeof system.f_fsid, handle, length);
    return (int)(sizeof system.f_fsid + length);
}

int covey_writes_open(const char *mount) {
    int group = fanotify_init(FAN_CLOEXEC | FAN_NONBLOCK, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (group < 0 || fanotify_mark(group, FAN_MARK_ADD | FAN_MARK_FILESYSTEM, FAN_CLOSE_WRITE, AT_FDCWD, mount) == 0)
        return group;
    int cause = errno;
    close(group);
    errno = cause;
    return -1;
}

int covey_writes_read(int group, int *files) {
    struct fanotify_event_metadata events[COVEY_WRITES_AT_ONCE];
    ssize_t length = read(group, events, sizeof events);
    if (length < 0) return -1;
    int count = 0;
    for (size_t index = 0; index < (size_t)length / sizeof *events; index++)
        if (events[index].fd >= 0) files[count++] = events[index].fd;
    return count;
}
