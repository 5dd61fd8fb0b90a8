#include "covey_tap.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

static int attach(int tap, const char *name, int may_be_new, int flags) {
    struct ifreq request;
    memset(&request, 0, sizeof request);
    if (strlen(name) >= sizeof request.ifr_name) {
        errno = ENAMETOOLONG;
        return -1;
    }
    strcpy(request.ifr_name, name);
    request.ifr_flags = (short)(IFF_TAP | IFF_NO_PI | IFF_VNET_HDR | flags);
    if (ioctl(tap, TUNSETIFF, &request) != 0 || ioctl(tap, TUNGETIFF, &request) != 0) return -1;
    if (may_be_new || request.ifr_flags & IFF_PERSIST) return 0;
    // There was none, so that the kernel made one, which goes with the descriptor.
    errno = ENODEV;
    return -1;
}

static int open_tap(const char *name, int may_be_new, int flags) {
    int tap = open("/dev/net/tun", O_RDWR | O_CLOEXEC | O_NONBLOCK);
    if (tap < 0 || attach(tap, name, may_be_new, flags) == 0) return tap;
    int failure = errno;
    close(tap);
    errno = failure;
    return -1;
}

static const char unplugged_name[] = "covey-idle%d";

int covey_open_tap(const char *name) { return open_tap(name, 0, 0); }

int covey_open_unplugged_tap(void) { return open_tap(unplugged_name, 1, 0); }

int covey_open_first_queue(const char *name) {
    return open_tap(name ? name : unplugged_name, !name, IFF_MULTI_QUEUE);
}

int covey_open_next_queue(int queue) {
    struct ifreq request;
    memset(&request, 0, sizeof request);
    if (ioctl(queue, TUNGETIFF, &request) != 0) return -1;
    return open_tap(request.ifr_name, 1, IFF_MULTI_QUEUE);
}
