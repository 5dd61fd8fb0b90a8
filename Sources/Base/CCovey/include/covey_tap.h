// Taps: network devices whose packets a program has.
#ifndef COVEY_TAP_H
#define COVEY_TAP_H

// Opens a persistent tap of the calling thread's network namespace, with a header before each packet, close-on-exec and
// non-blocking. Returns the descriptor, or -1 with errno: ENODEV where there is none of this name, EBUSY where another
// program has it. Source: Linux, Documentation/networking/tuntap.rst.
int covey_open_tap(const char *name);

// Like covey_open_tap, of a new tap that is down and vanishes with its descriptor.
int covey_open_unplugged_tap(void);

// Like covey_open_tap, of a multi-queue tap; with NULL, like covey_open_unplugged_tap.
int covey_open_first_queue(const char *name);

// Opens one more queue of the same tap.
int covey_open_next_queue(int queue);

#endif
