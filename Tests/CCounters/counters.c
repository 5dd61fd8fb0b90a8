// Linked into the guard and the guest agent only under `./test --coverage`.
//
// Both are usually killed, so they cannot write a profile at exit. Whenever they are about to wait or end, they send
// what their counters have gained, as pairs of 32-bit index and gain. A guest uses QEMU's debug console for that.
#include "counters.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/io.h>
#include <unistd.h>

enum { DEBUG_PORT = 0xe9, MOST = 1 << 17, BLOCK = 64 };

extern uint64_t __start___llvm_prf_cnts[], __stop___llvm_prf_cnts[];
void __llvm_profile_set_filename(const char *path);
int __llvm_profile_write_file(void);
int __real_epoll_wait(int epoll, struct epoll_event *events, int most, int timeout);
int __real_reboot(int how);

// Defining this keeps the profile runtime from creating a file by itself.
int __llvm_profile_runtime;

static uint64_t *const counters = __start___llvm_prf_cnts;
static uint64_t sent[MOST];
static uint32_t gains[2 * MOST];
static size_t count;
static int is_guest;
static char path[256];

static void send_gains(void) {
    static atomic_flag busy = ATOMIC_FLAG_INIT;
    if (atomic_flag_test_and_set(&busy)) return;
    size_t used = 0;
    for (size_t block = 0; block < count; block += BLOCK) {
        size_t length = count - block < BLOCK ? count - block : BLOCK;
        if (memcmp(counters + block, sent + block, length * sizeof *sent) == 0) continue;
        for (size_t index = block; index < block + length; index++) {
            uint32_t gain = (uint32_t)(counters[index] - sent[index]);
            if (gain == 0) continue;
            sent[index] += gain;
            gains[used++] = (uint32_t)index;
            gains[used++] = gain;
        }
    }
    if (is_guest) {
        outsb(DEBUG_PORT, gains, used * sizeof *gains);
    } else {
        int file = open(path, O_WRONLY | O_APPEND | O_CLOEXEC);
        if (file >= 0) {
            (void)!write(file, gains, used * sizeof *gains);
            close(file);
        }
    }
    atomic_flag_clear(&busy);
}

// It sends only after 20 ms without an event, so that a transfer is not slowed down.
int __wrap_epoll_wait(int epoll, struct epoll_event *events, int most, int timeout) {
    if (timeout >= 0 && timeout <= 20) return __real_epoll_wait(epoll, events, most, timeout);
    int ready = __real_epoll_wait(epoll, events, most, 20);
    if (ready != 0) return ready;
    send_gains();
    return __real_epoll_wait(epoll, events, most, timeout < 0 ? timeout : timeout - 20);
}

int __wrap_reboot(int how) {
    send_gains();
    return __real_reboot(how);
}

// With COVEY_REPLAY_PROFILE=FILE, the program only turns the gains on its standard input into that profile.
__attribute__((constructor)) static void begin(void) {
    count = (size_t)(__stop___llvm_prf_cnts - counters);
    if (count > MOST) abort();
    const char *profile = getenv("COVEY_REPLAY_PROFILE");
    if (profile != NULL) {
        for (uint32_t pair[2]; fread(pair, sizeof pair, 1, stdin) == 1;) {
            if (pair[0] < count) counters[pair[0]] += pair[1];
        }
        __llvm_profile_set_filename(profile);
        _exit(__llvm_profile_write_file());
    }
    is_guest = getpid() == 1 && ioperm(DEBUG_PORT, 1, 1) == 0;
    snprintf(path, sizeof path, COUNTERS_DIRECTORY "/%s", program_invocation_short_name);
    atexit(send_gains);
}
