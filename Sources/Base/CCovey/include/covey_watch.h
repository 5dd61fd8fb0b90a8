// Reading and watching a user's files with that user's rights. Each call returns -1 with errno on failure.
#ifndef COVEY_WATCH_H
#define COVEY_WATCH_H

#include <stddef.h>
#include <stdint.h>

// Gives the calling thread alone these effective ids, and no capability unless the user is root. The thread must not be
// used for anything else afterwards.
int covey_act_as(uint32_t user, uint32_t group, const uint32_t *groups, size_t count);

// Gives the calling thread these ids for files, and leaves it its capabilities.
int covey_create_files_as(uint32_t user, uint32_t group);

// renameat2(2) that refuses to replace anything.
int covey_rename_new(const char *old, const char *fresh);

// Finds a file without opening it (O_PATH), and without following the links of /proc to other processes' files.
int covey_locate(const char *path);

// A fanotify group that reports each change with its directory, its name and the process that made it.
int covey_watch_open(void);

// Watches the entries of an open directory. Writes the key by which events name it (file system id and file handle),
// and returns the key's length.
#define COVEY_WATCH_KEY_BYTES 144
int covey_watch_directory(int group, int directory, uint8_t *key);

// A fanotify group that reports each file of a mount's file system that is closed after it was open for writing.
// A mark of the mount alone would miss the processes in other mount namespaces.
int covey_writes_open(const char *mount);

// Reads the next of them as open descriptors, and returns their number.
#define COVEY_WRITES_AT_ONCE 64
int covey_writes_read(int group, int *files);

#endif
