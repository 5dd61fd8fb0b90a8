#include "covey_vsock.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

#include <linux/vm_sockets.h>

int covey_listen_vsock(uint32_t port) {
    int listener = socket(AF_VSOCK, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (listener < 0) return -1;
    struct sockaddr_vm address = {.svm_family = AF_VSOCK, .svm_port = port, .svm_cid = VMADDR_CID_ANY};
    if (bind(listener, (struct sockaddr *)&address, sizeof address) == 0 && listen(listener, 8) == 0) return listener;
    int failure = errno;
    close(listener);
    errno = failure;
    return -1;
}

int covey_listens(int descriptor) {
    int listens = 0;
    socklen_t length = sizeof listens;
    return getsockopt(descriptor, SOL_SOCKET, SO_ACCEPTCONN, &listens, &length) == 0 && listens != 0;
}

int covey_comes_from_host(int connection) {
    union {
        struct sockaddr any;
        struct sockaddr_vm vsock;
        struct sockaddr_storage room;
    } peer;
    socklen_t length = sizeof peer;
    if (getpeername(connection, &peer.any, &length) != 0) return 0;
    return peer.any.sa_family != AF_VSOCK || peer.vsock.svm_cid == VMADDR_CID_HOST;
}

int covey_linger(int connection, int seconds) {
    struct linger wait = {.l_onoff = 1, .l_linger = seconds};
    return setsockopt(connection, SOL_SOCKET, SO_LINGER, &wait, sizeof wait);
}
