/* The descriptors that a runtime keeps for itself. A fork shares them with its template, so each program gets new ones. Through a
 * shared one, even the position in a file, a program could reach the next. */
#include "threads.h"

#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FIRST = 3, MOST_WATCHES = 64 };

static struct descriptor {
    enum { CLOSED, FILE_TO_READ, COUNTER, EPOLL, PIPE_TO_READ, PIPE_TO_WRITE } kind;
    int flags;
    /* Its link in /proc. */
    char *target;
    /* Of a file. */
    off_t position;
    /* Whether a counter is set, or a pipe holds its one byte: libuv uses such a pipe as a lock. */
    bool is_readable;
    char byte;
    /* Of a pipe. */
    int write_end;
} descriptors[MOVED_SOCKET];

static struct watch {
    int epoll, descriptor;
    struct epoll_event event;
} watches[MOST_WATCHES];
static int watch_count;

static void list_watches(int epoll) {
    char line[256];
    snprintf(line, sizeof line, "/proc/self/fdinfo/%d", epoll);
    FILE *info = fopen(line, "re");
    if (info == NULL) _exit(1);
    while (fgets(line, sizeof line, info) != NULL) {
        int descriptor;
        unsigned events;
        unsigned long data;
        if (sscanf(line, "tfd: %d events: %x data: %lx", &descriptor, &events, &data) != 3) continue;
        if (watch_count == MOST_WATCHES) _exit(1);
        watches[watch_count++] = (struct watch){epoll, descriptor, {events, {.u64 = data}}};
    }
    fclose(info);
}

static bool is_readable(int descriptor) { return poll(&(struct pollfd){descriptor, POLLIN}, 1, 0) == 1; }

static void describe(int number, struct descriptor *own) {
    char link[32], target[PATH_MAX] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", number);
    struct stat status;
    if (readlink(link, target, sizeof target - 1) < 0 || fstat(number, &status)) _exit(1);
    own->target = strdup(target);
    own->is_readable = is_readable(number);
    bool is_read_only = (own->flags & O_ACCMODE) == O_RDONLY;

    if (strcmp(target, "anon_inode:[eventfd]") == 0) {
        own->kind = COUNTER;
    } else if (strcmp(target, "anon_inode:[eventpoll]") == 0) {
        own->kind = EPOLL;
        list_watches(number);
    } else if (S_ISFIFO(status.st_mode)) {
        own->kind = is_read_only ? PIPE_TO_READ : PIPE_TO_WRITE;
        if (is_read_only && own->is_readable && (read(number, &own->byte, 1) != 1 || is_readable(number))) _exit(1);
    } else if (target[0] == '/' && is_read_only) {
        own->kind = FILE_TO_READ;
        own->position = lseek(number, 0, SEEK_CUR);
    } else {
        _exit(1);
    }
}

/* Finds the other end of a pipe. Ends the process unless there is exactly one. */
static int other_end(int number) {
    int found = 0;
    for (int other = FIRST; other < MOVED_SOCKET; other++) {
        if (other == number || descriptors[other].kind == CLOSED || strcmp(descriptors[other].target, descriptors[number].target))
            continue;
        if (found != 0 || descriptors[other].kind == descriptors[number].kind) _exit(1);
        found = other;
    }
    if (found == 0) _exit(1);
    return found;
}

uint64_t list_descriptors(void) {
    uint64_t set = 0;
    for (int number = FIRST; number < MOVED_SOCKET; number++) {
        if ((descriptors[number].flags = fcntl(number, F_GETFL)) < 0) continue;
        describe(number, &descriptors[number]);
        /* A plain start must not inherit it. */
        if (fcntl(number, F_SETFD, FD_CLOEXEC)) _exit(1);
        set |= (uint64_t)1 << number;
    }
    /* The runtime may have further ones above the socket. */
    if (set >> (MOVED_SOCKET - 1) != 0) _exit(1);

    for (int number = FIRST; number < MOVED_SOCKET; number++) {
        if (descriptors[number].kind == PIPE_TO_READ) descriptors[number].write_end = other_end(number);
        if (descriptors[number].kind == PIPE_TO_WRITE) other_end(number);
    }
    return set;
}

/* Moves a new descriptor, if it could be opened, to the place of an old one. */
static bool replace(int number, int fresh) {
    return fresh >= 0 && fcntl(fresh, F_SETFL, descriptors[number].flags) == 0 && dup3(fresh, number, O_CLOEXEC) >= 0
        && close(fresh) == 0;
}

static bool renew(int number, const struct descriptor *own) {
    int ends[2];
    switch (own->kind) {
    case FILE_TO_READ:
        return replace(number, open(own->target, O_RDONLY | O_CLOEXEC)) && lseek(number, own->position, SEEK_SET) >= 0;
    case COUNTER:
        return replace(number, eventfd(own->is_readable, EFD_CLOEXEC));
    case EPOLL:
        return replace(number, epoll_create1(EPOLL_CLOEXEC));
    case PIPE_TO_READ:
        return pipe2(ends, O_CLOEXEC) == 0 && (!own->is_readable || write(ends[1], &own->byte, 1) == 1) && replace(number, ends[0])
            && replace(own->write_end, ends[1]);
    case PIPE_TO_WRITE:
    case CLOSED:
        return true;
    }
    return false;
}

bool renew_descriptors(void) {
    for (int number = FIRST; number < MOVED_SOCKET; number++)
        if (!renew(number, &descriptors[number])) return false;
    for (struct watch *watch = watches; watch < watches + watch_count; watch++)
        if (epoll_ctl(watch->epoll, EPOLL_CTL_ADD, watch->descriptor, &watch->event)) return false;
    return true;
}
