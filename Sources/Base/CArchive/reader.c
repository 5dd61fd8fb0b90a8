// Parses the archive on standard input with libarchive, and writes its entries to standard output as records.
// The arguments name the formats and filters to try. ArchiveReader.swift reads the records.
#define _GNU_SOURCE
#include <archive.h>
#include <archive_entry.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "sandbox.h"

#if defined(__x86_64__)
#define OWN_ARCHITECTURE AUDIT_ARCH_X86_64
#elif defined(__aarch64__)
#define OWN_ARCHITECTURE AUDIT_ARCH_AARCH64
#endif

#define PIECE (128 * 1024)

// An entry is ENTRY, its ATTRIBUTEs, its DATA and DATA_END. One of the last four kinds ends the stream.
enum kind { ENTRY = 1, ATTRIBUTE, DATA, DATA_END, END, DAMAGED, UNSUPPORTED, UNCONFINED };

// Followed by `length` bytes.
struct record {
    int64_t kind, length, values[14];
};

// libarchive is loaded here and not linked: with its nine libraries, it would slow down every start of the CLI.
#define LIBRARY "libarchive.so.13"
#define FUNCTIONS(X) \
    X(entry_filetype) X(entry_gid) X(entry_hardlink) X(entry_mtime) X(entry_mtime_nsec) X(entry_pathname) \
    X(entry_perm) X(entry_rdevmajor) X(entry_rdevminor) X(entry_size) X(entry_symlink) X(entry_uid) \
    X(entry_xattr_next) X(entry_xattr_reset) X(error_string) X(filter_count) X(read_data_block) X(read_new) \
    X(read_next_header) X(read_open) X(set_error)

#define DECLARE(name) __typeof__(archive_##name) *name;
static struct {
    FUNCTIONS(DECLARE)
} lib;

static struct {
    const char *name, *symbol;
    int (*enable)(struct archive *);
} features[] = {
#define FEATURE(kind, name) {#name, "archive_read_support_" #kind "_" #name, NULL}
    FEATURE(filter, gzip), FEATURE(filter, lz4), FEATURE(filter, xz),    FEATURE(filter, zstd), FEATURE(format, ar),
    FEATURE(format, cpio), FEATURE(format, raw), FEATURE(format, empty), FEATURE(format, tar),
};

static void put(const void *bytes, size_t size) {
    if (size > 0 && fwrite(bytes, size, 1, stdout) != 1) _exit(1);
}

// Sends a record whose payload is `text`, without its terminator, and then `bytes`.
static void send_record(struct record record, const char *text, const void *bytes, size_t size) {
    record.length = (int64_t)(strlen(text) + size);
    put(&record, sizeof record);
    put(text, strlen(text));
    put(bytes, size);
}

static _Noreturn void finish(enum kind kind, const char *message) {
    send_record((struct record){.kind = kind}, message ? message : "unknown error", NULL, 0);
    _exit(fflush(stdout) != 0);
}

static void *find(void *library, const char *symbol) {
    void *function = library ? dlsym(library, symbol) : NULL;
    if (function == NULL) finish(UNSUPPORTED, LIBRARY);
    return function;
}

static void load_library(void) {
    void *library = dlopen(LIBRARY, RTLD_NOW);
#define LOAD(name) lib.name = find(library, "archive_" #name);
    FUNCTIONS(LOAD)
    for (size_t index = 0; index < sizeof features / sizeof *features; index++)
        features[index].enable = find(library, features[index].symbol);
}

// Returns false at the end of the archive or of an entry's data.
static bool require(struct archive *archive, int status) {
    if (status == ARCHIVE_EOF) return false;
    if (status != ARCHIVE_OK && status != ARCHIVE_WARN) finish(DAMAGED, lib.error_string(archive));
    return true;
}

#define ALLOW(call) \
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_##call, 0, 1), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)

// Leaves the process its open descriptors and its memory. It cannot open a file or socket, or start or signal a process.
static int filter_calls(void) {
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, arch)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, OWN_ARCHITECTURE, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        ALLOW(read), ALLOW(write), ALLOW(brk), ALLOW(mmap), ALLOW(mremap), ALLOW(munmap), ALLOW(futex),
        ALLOW(exit_group),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
    };
    struct sock_fprog program = {sizeof code / sizeof *code, code};
    return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program, 0, 0);
}

static la_ssize_t read_input(struct archive *archive, void *context, const void **bytes) {
    static char buffer[PIECE];
    (void)context;
    *bytes = buffer;
    ssize_t count = TEMP_FAILURE_RETRY(read(STDIN_FILENO, buffer, sizeof buffer));
    if (count < 0) lib.set_error(archive, errno, "%s", strerror(errno));
    return count;
}

static void send_header(struct archive *archive, struct archive_entry *entry) {
    const char *path = lib.entry_pathname(entry), *hard_link = lib.entry_hardlink(entry);
    const char *link = hard_link ? hard_link : lib.entry_symlink(entry);
    if (path == NULL) finish(DAMAGED, "an entry has no name");
    struct record record = {
        .kind = ENTRY,
        .values = {
            (int64_t)strlen(path), hard_link != NULL, lib.entry_filetype(entry), lib.entry_perm(entry),
            lib.entry_uid(entry), lib.entry_gid(entry), lib.entry_size(entry), lib.entry_mtime(entry),
            lib.entry_mtime_nsec(entry), (int64_t)lib.entry_rdevmajor(entry),
            (int64_t)lib.entry_rdevminor(entry), lib.filter_count(archive) - 1,
            lib.entry_xattr_reset(entry)}};
    send_record(record, path, link, link ? strlen(link) : 0);
    const char *name;
    const void *value;
    size_t size;
    while (lib.entry_xattr_next(entry, &name, &value, &size) == ARCHIVE_OK)
        send_record((struct record){.kind = ATTRIBUTE, .values = {(int64_t)strlen(name)}}, name, value, size);
}

static void send_data(struct archive *archive) {
    const void *bytes;
    size_t size;
    la_int64_t offset;
    while (require(archive, lib.read_data_block(archive, &bytes, &size, &offset)))
        for (size_t done = 0; done < size; done += PIECE) {
            struct record record = {.kind = DATA, .values = {(int64_t)((uint64_t)offset + done)}};
            send_record(record, "", (const char *)bytes + done, size - done < PIECE ? size - done : PIECE);
        }
    send_record((struct record){.kind = DATA_END}, "", NULL, 0);
}

void covey_read_archive(char **arguments) {
    static char output[2 * PIECE];
    setvbuf(stdout, output, _IOFBF, sizeof output);
    // Only saves context switches, so a failure does not matter.
    fcntl(STDOUT_FILENO, F_SETPIPE_SZ, 1 << 20);
    load_library();
    if (covey_drop_privileges(false) < 0 || prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) < 0 ||
        prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) < 0 || filter_calls() < 0)
        finish(UNCONFINED, strerror(errno));
    struct archive *archive = lib.read_new();
    if (archive == NULL) finish(UNCONFINED, strerror(ENOMEM));
    for (; *arguments != NULL; arguments++)
        for (size_t index = 0; index < sizeof features / sizeof *features; index++)
            // A warning means that libarchive would run an external command.
            if (strcmp(*arguments, features[index].name) == 0 && features[index].enable(archive) != ARCHIVE_OK)
                finish(UNSUPPORTED, *arguments);
    require(archive, lib.read_open(archive, NULL, NULL, read_input, NULL));
    struct archive_entry *entry;
    while (require(archive, lib.read_next_header(archive, &entry))) {
        send_header(archive, entry);
        send_data(archive);
    }
    finish(END, "");
}
