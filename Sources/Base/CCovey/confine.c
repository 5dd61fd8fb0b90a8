#include "covey_confine.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/bpf.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define COUNT(array) (sizeof(array) / sizeof *(array))

// Source: Linux, bpf/standardization/instruction-set.rst.
#define INSTRUCTION(operation, target, source, offset, value) \
    ((struct bpf_insn){.code = (operation), .dst_reg = (target), .src_reg = (source), .off = (offset), .imm = (value)})
#define LOAD(target, member) \
    INSTRUCTION(BPF_LDX | BPF_W | BPF_MEM, target, 1, offsetof(struct bpf_cgroup_dev_ctx, member), 0)
#define UNLESS_EQUAL(target, value, skip) INSTRUCTION(BPF_JMP | BPF_JNE | BPF_K, target, 0, skip, value)
#define RESULT(value) INSTRUCTION(BPF_ALU64 | BPF_MOV | BPF_K, 0, 0, 0, value)
#define EXIT INSTRUCTION(BPF_JMP | BPF_EXIT, 0, 0, 0, 0)

static int load_device_filter(const struct covey_device_rule *rules, size_t count) {
    struct bpf_insn *code = calloc(8 + 6 * count, sizeof *code), *next = code;
    if (code == NULL) return -1;
    // Registers 2 to 5 hold the kind, the access, and the two numbers.
    *next++ = LOAD(2, access_type);
    *next++ = INSTRUCTION(BPF_ALU | BPF_AND | BPF_K, 2, 0, 0, 0xffff);
    *next++ = LOAD(3, access_type);
    *next++ = INSTRUCTION(BPF_ALU | BPF_RSH | BPF_K, 3, 0, 0, 16);
    *next++ = LOAD(4, major);
    *next++ = LOAD(5, minor);
    for (const struct covey_device_rule *rule = rules; rule < rules + count; rule++) {
        int left = 2 + (rule->kind != 0) + (rule->major >= 0) + (rule->minor >= 0);
        *next++ = INSTRUCTION(BPF_JMP | BPF_JSET | BPF_K, 3, 0, left--, ~rule->access & 0xffff);
        if (rule->kind != 0) *next++ = UNLESS_EQUAL(2, rule->kind, left--);
        if (rule->major >= 0) *next++ = UNLESS_EQUAL(4, rule->major, left--);
        if (rule->minor >= 0) *next++ = UNLESS_EQUAL(5, rule->minor, left--);
        *next++ = RESULT(1);
        *next++ = EXIT;
    }
    *next++ = RESULT(0);
    *next++ = EXIT;
    union bpf_attr load;
    memset(&load, 0, sizeof load);
    load.prog_type = BPF_PROG_TYPE_CGROUP_DEVICE;
    load.insns = (uintptr_t)code;
    load.insn_cnt = (uint32_t)(next - code);
    load.license = (uintptr_t) "";
    int filter = (int)syscall(SYS_bpf, BPF_PROG_LOAD, &load, sizeof load);
    int failure = errno;
    free(code);
    errno = failure;
    return filter;
}

int covey_limit_devices(int cgroup, const struct covey_device_rule *rules, size_t count) {
    int filter = load_device_filter(rules, count);
    if (filter < 0) return -1;
    union bpf_attr attach;
    memset(&attach, 0, sizeof attach);
    attach.target_fd = (uint32_t)cgroup;
    attach.attach_bpf_fd = (uint32_t)filter;
    attach.attach_type = BPF_CGROUP_DEVICE;
    // A descendant can add a filter, but cannot replace this one.
    attach.attach_flags = BPF_F_ALLOW_MULTI;
    int result = (int)syscall(SYS_bpf, BPF_PROG_ATTACH, &attach, sizeof attach);
    int failure = errno;
    close(filter);
    errno = failure;
    return result;
}

static int make_read_only(const char *path) {
    const unsigned long flags = MS_REMOUNT | MS_BIND | MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC;
    if (mount("none", path, NULL, flags, NULL) == 0 || errno == ENOENT) return 0;
    // It is not a mount point yet.
    if (errno != EINVAL || mount(path, path, NULL, MS_BIND | MS_REC, NULL) != 0) return -1;
    return mount("none", path, NULL, flags, NULL);
}

static int mask(const char *path) {
    if (mount("/dev/null", path, NULL, MS_BIND, NULL) == 0 || errno == ENOENT) return 0;
    return errno == ENOTDIR ? mount("tmpfs", path, "tmpfs", MS_RDONLY, NULL) : -1;
}

int covey_cover_kernel_files(int devices, char *const *masked, char *const *read_only) {
    const char *const trees[] = {"/dev", "/proc", "/sys"};
    for (size_t index = 0; index < COUNT(trees); index++) {
        if (mount("none", trees[index], NULL, MS_PRIVATE | MS_REC, NULL) != 0) return -1;
    }
    if (syscall(SYS_move_mount, devices, "", AT_FDCWD, "/dev", MOVE_MOUNT_F_EMPTY_PATH) != 0) return -1;
    // A mount of /dev/null would otherwise be a peer of the tree's original.
    if (mount("none", "/dev", NULL, MS_PRIVATE, NULL) != 0) return -1;
    if (make_read_only("/sys") != 0 || make_read_only("/sys/fs/cgroup") != 0) return -1;
    for (char *const *path = read_only; *path != NULL; path++) {
        if (make_read_only(*path) != 0) return -1;
    }
    for (char *const *path = masked; *path != NULL; path++) {
        if (mask(*path) != 0) return -1;
    }
    return 0;
}

#define BIT(capability) ((uint64_t)1 << (capability))
#define ADMINISTRATOR BIT(CAP_SYS_ADMIN)

static const struct {
    // For the guest's architecture, and for its 32-bit programs on x86.
    uint32_t numbers[2];
    // Any of these capabilities allows it.
    uint64_t allowed_by;
    int error;
} refused_calls[] = {
    {{SYS_unshare, 310}, ADMINISTRATOR, EPERM},
    // A filter cannot read its flags. On ENOSYS, C libraries use clone.
    {{SYS_clone3, 435}, ADMINISTRATOR, ENOSYS},
    {{SYS_bpf, 357}, ADMINISTRATOR | BIT(CAP_BPF), EPERM},
    {{SYS_perf_event_open, 336}, ADMINISTRATOR | BIT(CAP_PERFMON), EPERM},
    {{SYS_syslog, 103}, ADMINISTRATOR | BIT(CAP_SYSLOG), EPERM},
    {{SYS_add_key, 286}, 0, EPERM},
    {{SYS_request_key, 287}, 0, EPERM},
    {{SYS_keyctl, 288}, 0, EPERM},
    {{SYS_userfaultfd, 374}, 0, EPERM},
    {{SYS_io_uring_setup, 425}, 0, EPERM},
};
static const uint32_t clone_numbers[] = {SYS_clone, 120};
#if defined(__x86_64__)
static const uint32_t architectures[] = {AUDIT_ARCH_X86_64, AUDIT_ARCH_I386};
#else
static const uint32_t architectures[] = {AUDIT_ARCH_AARCH64};
#endif

#define READ(member) ((struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, member)))
#define UNLESS(test, value, skip) ((struct sock_filter)BPF_JUMP(BPF_JMP | (test) | BPF_K, value, 0, skip))
#define RETURN(action) ((struct sock_filter)BPF_STMT(BPF_RET | BPF_K, action))

// Source: seccomp(2).
int covey_filter_calls(uint64_t capabilities) {
    struct sock_filter code[COUNT(architectures) * (2 * COUNT(refused_calls) + 9) + 2], *next = code;
    *next++ = READ(arch);
    for (size_t kind = 0; kind < COUNT(architectures); kind++) {
        struct sock_filter *head = next++;
        *next++ = READ(nr);
        // The calls of x32 have this bit.
        *next++ = UNLESS(BPF_JSET, 0x40000000, 1);
        *next++ = RETURN(SECCOMP_RET_ERRNO | ENOSYS);
        for (size_t index = 0; index < COUNT(refused_calls); index++) {
            if (capabilities & refused_calls[index].allowed_by) continue;
            *next++ = UNLESS(BPF_JEQ, refused_calls[index].numbers[kind], 1);
            *next++ = RETURN(SECCOMP_RET_ERRNO | refused_calls[index].error);
        }
        if (!(capabilities & ADMINISTRATOR)) {
            *next++ = UNLESS(BPF_JEQ, clone_numbers[kind], 3);
            *next++ = READ(args[0]);
            *next++ = UNLESS(BPF_JSET, CLONE_NEWUSER, 1);
            *next++ = RETURN(SECCOMP_RET_ERRNO | EPERM);
        }
        *next++ = RETURN(SECCOMP_RET_ALLOW);
        *head = UNLESS(BPF_JEQ, architectures[kind], (uint8_t)(next - head - 1));
    }
    *next++ = RETURN(SECCOMP_RET_ERRNO | ENOSYS);
    struct sock_fprog program = {(unsigned short)(next - code), code};
    return (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW, &program);
}

int covey_bound_capabilities(uint64_t capabilities) {
    for (unsigned long number = 0; number < 64; number++) {
        if (capabilities & BIT(number) || prctl(PR_CAPBSET_DROP, number, 0ul, 0ul, 0ul) == 0) continue;
        // The kernel has no further capability.
        return errno == EINVAL ? 0 : -1;
    }
    return 0;
}
