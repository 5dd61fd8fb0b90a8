// The part of libarchive that tests use, declared without a system header. archive.h includes <sys/stat.h> and
// <time.h>, and a module that holds those claims `stat` and `timespec` for itself in some orders of compilation:
// files that import Glibc then do not build. archive.c compares these lines with libarchive's own.
//
// The reading functions are left out on purpose: only reader.c calls them, in an unprivileged process.
#ifndef CARCHIVE_H
#define CARCHIVE_H

#include <stddef.h>
#include <stdint.h>
#include <zlib.h>

struct archive;
struct archive_entry;

// Writing.
struct archive *archive_write_new(void);
int archive_write_free(struct archive *);
int archive_write_add_filter_gzip(struct archive *);
int archive_write_add_filter_xz(struct archive *);
int archive_write_add_filter_zstd(struct archive *);
int archive_write_set_format_raw(struct archive *);
int archive_write_set_bytes_per_block(struct archive *, int bytes);
int archive_write_open_memory(struct archive *, void *buffer, size_t size, size_t *used);
int archive_write_header(struct archive *, struct archive_entry *);
long archive_write_data(struct archive *, const void *bytes, size_t size);
int archive_write_close(struct archive *);

// Entries.
struct archive_entry *archive_entry_new(void);
void archive_entry_free(struct archive_entry *);
void archive_entry_set_filetype(struct archive_entry *, unsigned int);
void archive_entry_set_pathname(struct archive_entry *, const char *);

#endif
