// The guest's side of a vsock device.
#ifndef COVEY_VSOCK_H
#define COVEY_VSOCK_H

#include <stdint.h>

// Listens on a port, on every address of this machine; close-on-exec and non-blocking. -1 with errno. Source: vsock(7).
int covey_listen_vsock(uint32_t port);

// Whether a descriptor is a socket that listens: 1 or 0.
int covey_listens(int descriptor);

// Whether a connection comes from the machine's host and not from the machine itself: 1 or 0. Only vsock tells the two
// apart; of any other kind of socket it is 1.
int covey_comes_from_host(int connection);

// Has close(2) of a connection wait, at most so many seconds, until the VMM has taken all that was written.
// Source: socket(7), SO_LINGER; Linux, net/vmw_vsock/virtio_transport_common.c (virtio_transport_close).
int covey_linger(int connection, int seconds);

#endif
