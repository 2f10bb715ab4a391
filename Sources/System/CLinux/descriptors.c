// SPDX-License-Identifier: Apache-2.0
#define _GNU_SOURCE
#include "CLinux.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

union rights {
    struct cmsghdr header;
    char bytes[CMSG_SPACE(sizeof(int))];
};

int cl_send_descriptor(int socket, int key, int descriptor)
{
    union rights rights = {.bytes = {0}};
    struct iovec data = {&key, sizeof key};
    struct msghdr message = {.msg_iov = &data, .msg_iovlen = 1};
    if (descriptor >= 0) {
        rights.header = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
        memcpy(CMSG_DATA(&rights.header), &descriptor, sizeof descriptor);
        message.msg_control = &rights;
        message.msg_controllen = sizeof rights;
    }
    poll(&(struct pollfd){.fd = socket, .events = POLLOUT}, 1, 1000);
    return sendmsg(socket, &message, MSG_NOSIGNAL | MSG_DONTWAIT) < 0 ? -errno : 0;
}

int cl_receive_descriptor(int socket, int *key, int *descriptor)
{
    union rights rights;
    struct iovec data = {key, sizeof *key};
    struct msghdr message = {.msg_iov = &data, .msg_iovlen = 1, .msg_control = &rights, .msg_controllen = sizeof rights};
    ssize_t count = TEMP_FAILURE_RETRY(recvmsg(socket, &message, MSG_CMSG_CLOEXEC));
    if (count < 0) return -errno;
    *descriptor = -1;
    if (CMSG_FIRSTHDR(&message)) memcpy(descriptor, CMSG_DATA(&rights.header), sizeof *descriptor);
    return (int)count;
}
