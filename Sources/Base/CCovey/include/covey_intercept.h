// Answering inotify_add_watch(2) in another process's place. Each call returns -1 with errno on failure.
// Source: seccomp_unotify(2).
#ifndef COVEY_INTERCEPT_H
#define COVEY_INTERCEPT_H

#include <stdint.h>

// A call that waits for its answer.
struct covey_watch_call {
    uint64_t id;
    int32_t thread;
    int32_t descriptor;
    uint64_t path; // an address in the caller
    uint32_t mask;
};

// Diverts the calls of this thread and its descendants to a new listener, which it sends over a socket.
int covey_intercept_watches(int channel);

int covey_next_watch_call(int listener, struct covey_watch_call *call);

// Ends a call with a watch descriptor. With a negative one, the kernel carries it out as usual.
int covey_answer_watch_call(int listener, uint64_t id, int watch);

// A copy of another process's descriptor.
int covey_take_descriptor(int32_t process, int descriptor);

#endif
