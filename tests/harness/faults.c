// Loaded into a server with LD_PRELOAD. While the file $FAULT_HANG exists, its syncs hang. While the file $FAULT_CUT
// exists, it cannot send on connections that it has opened to the port in that file. While the file $FAULT_FULL
// exists, it cannot write to the files whose paths begin with the text in that file. $FAULT_SYNC_FULL does the same to
// its syncs.
#define _GNU_SOURCE
#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static void hang(void) {
    while (access(getenv("FAULT_HANG"), F_OK) == 0) usleep(50000);
}

static int is_cut(int fd) {
    struct sockaddr_in peer;
    socklen_t length = sizeof peer;
    FILE *file = fopen(getenv("FAULT_CUT"), "r");
    int port = 0;
    if (!file) return 0;
    int found = fscanf(file, "%d", &port);
    fclose(file);
    return found == 1 && getpeername(fd, (struct sockaddr *)&peer, &length) == 0 && ntohs(peer.sin_port) == port;
}

static int is_full(const char *fault, int fd) {
    char link[32], prefix[512], path[512] = "";
    FILE *file = fopen(getenv(fault) ?: "", "r");
    if (!file) return 0;
    size_t length = fread(prefix, 1, sizeof prefix, file);
    fclose(file);
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return length > 0 && readlink(link, path, sizeof path - 1) > 0 && strncmp(path, prefix, length) == 0;
}

static ssize_t no_space(void) {
    errno = ENOSPC;
    return -1;
}

static ssize_t reset(void) {
    errno = ECONNRESET;
    return -1;
}

int fsync(int fd) {
    hang();
    return is_full("FAULT_SYNC_FULL", fd) ? no_space() : syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    hang();
    return is_full("FAULT_SYNC_FULL", fd) ? no_space() : syscall(SYS_fdatasync, fd);
}

ssize_t write(int fd, const void *bytes, size_t length) {
    return is_full("FAULT_FULL", fd) ? no_space() : syscall(SYS_write, fd, bytes, length);
}

ssize_t pwrite64(int fd, const void *bytes, size_t length, off64_t offset) {
    return is_full("FAULT_FULL", fd) ? no_space() : syscall(SYS_pwrite64, fd, bytes, length, offset);
}

ssize_t send(int fd, const void *bytes, size_t length, int flags) {
    return is_cut(fd) ? reset() : syscall(SYS_sendto, fd, bytes, length, flags, NULL, 0);
}

ssize_t writev(int fd, const struct iovec *pieces, int count) {
    return is_cut(fd) ? reset() : syscall(SYS_writev, fd, pieces, count);
}
