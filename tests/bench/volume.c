/* A FUSE file system whose root is one file in memory, with the latency of a block volume. Requests
 * wait concurrently. Standard input is the mounted /dev/fuse; the program exits after the unmount.
 *
 * usage: volume BYTES WRITE_MICROSECONDS FLUSH_MICROSECONDS */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#ifndef FOPEN_PARALLEL_DIRECT_WRITES
#define FOPEN_PARALLEL_DIRECT_WRITES (1 << 6)
#endif

#define FUSE STDIN_FILENO
#define PAGE 4096
#define MAX_WRITE (1 << 20)
#define MAX_DELAYED 1024
#define BILLION 1000000000L
/* 500 MB/s. */
#define NANOSECONDS_PER_BYTE 2
/* Equal latencies would keep the servers of an ensemble in lockstep. */
#define JITTER 0.1

/* The reply to a write of `size` bytes, or to a flush if that is 0. */
struct delayed {
  int64_t due;
  uint64_t request;
  uint32_t size;
};

static struct delayed delayed[MAX_DELAYED];
static int delayed_count;
static char *contents;
static uint64_t capacity;
static int64_t write_ns, flush_ns;

static int64_t now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * BILLION + time.tv_nsec;
}

static void reply(uint64_t request, int error, void *body, size_t size) {
  struct fuse_out_header header = {sizeof header + size, -error, request};
  struct iovec parts[] = {{&header, sizeof header}, {body, size}};
  /* The kernel has withdrawn the request, or the file system is gone. */
  if (writev(FUSE, parts, 2) < 0 && errno != ENOENT && errno != ENODEV) err(1, "reply");
}

static void reply_later(uint64_t request, int64_t latency, uint32_t size) {
  if (delayed_count == MAX_DELAYED) errx(1, "too many concurrent requests");
  latency *= 1 + JITTER * (2 * drand48() - 1);
  int64_t due = now() + latency + (int64_t)size * NANOSECONDS_PER_BYTE;
  delayed[delayed_count++] = (struct delayed){due, request, size};
}

/* Returns the time at which the next reply is due, at most a second from now. */
static int64_t send_due_replies(void) {
  int64_t time = now(), next = time + BILLION;
  for (int i = delayed_count - 1; i >= 0; i--) {
    if (delayed[i].due <= time) {
      struct fuse_write_out written = {.size = delayed[i].size};
      reply(delayed[i].request, 0, &written, written.size ? sizeof written : 0);
      delayed[i] = delayed[--delayed_count];
    } else if (delayed[i].due < next) {
      next = delayed[i].due;
    }
  }
  return next;
}

static void initialize(uint64_t request) {
  struct fuse_init_out out = {
      .major = FUSE_KERNEL_VERSION,
      .minor = FUSE_KERNEL_MINOR_VERSION,
      .flags = FUSE_ASYNC_READ | FUSE_ASYNC_DIO | FUSE_BIG_WRITES | FUSE_MAX_PAGES,
      .max_background = MAX_DELAYED / 2,
      .congestion_threshold = MAX_DELAYED / 2,
      .max_write = MAX_WRITE,
      .max_pages = MAX_WRITE / PAGE,
  };
  reply(request, 0, &out, sizeof out);
}

static void get_attributes(uint64_t request) {
  struct fuse_attr_out out = {
      .attr_valid = 24 * 3600,
      .attr = {.ino = FUSE_ROOT_ID, .size = capacity, .mode = S_IFREG | 0600, .nlink = 1},
  };
  reply(request, 0, &out, sizeof out);
}

static void open_file(uint64_t request) {
  struct fuse_open_out out = {.open_flags = FOPEN_DIRECT_IO | FOPEN_PARALLEL_DIRECT_WRITES};
  reply(request, 0, &out, sizeof out);
}

static void read_file(uint64_t request, const struct fuse_read_in *in) {
  if (in->offset + in->size > capacity) reply(request, EIO, NULL, 0);
  else reply(request, 0, contents + in->offset, in->size);
}

static void write_file(uint64_t request, const struct fuse_write_in *in) {
  if (in->offset + in->size > capacity) {
    reply(request, ENOSPC, NULL, 0);
    return;
  }
  memcpy(contents + in->offset, in + 1, in->size);
  reply_later(request, write_ns, in->size);
}

/* After ENOSYS the kernel completes each flush itself, as for a volume without a write cache. */
static void flush(uint64_t request) {
  if (flush_ns) reply_later(request, flush_ns, 0);
  else reply(request, ENOSYS, NULL, 0);
}

static void serve(const struct fuse_in_header *header) {
  const void *body = header + 1;
  switch (header->opcode) {
    case FUSE_INIT: initialize(header->unique); break;
    case FUSE_GETATTR: get_attributes(header->unique); break;
    case FUSE_OPEN: open_file(header->unique); break;
    case FUSE_READ: read_file(header->unique, body); break;
    case FUSE_WRITE: write_file(header->unique, body); break;
    case FUSE_FSYNC: flush(header->unique); break;
    case FUSE_RELEASE: reply(header->unique, 0, NULL, 0); break;
    /* These have no reply. */
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_INTERRUPT: break;
    default: reply(header->unique, ENOSYS, NULL, 0);
  }
}

static void wait_for_request(int64_t until) {
  int64_t left = until - now();
  struct timespec timeout = {left / BILLION, left % BILLION};
  struct pollfd fuse = {.fd = FUSE, .events = POLLIN};
  if (left > 0) ppoll(&fuse, 1, &timeout, NULL);
}

int main(int argc, char **argv) {
  static _Alignas(8) char request[MAX_WRITE + PAGE];
  if (argc != 4) errx(2, "usage: volume BYTES WRITE_MICROSECONDS FLUSH_MICROSECONDS");
  capacity = atoll(argv[1]);
  write_ns = 1000 * atoll(argv[2]);
  flush_ns = 1000 * atoll(argv[3]);
  int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
  contents = mmap(NULL, capacity, PROT_READ | PROT_WRITE, flags, -1, 0);
  if (contents == MAP_FAILED) err(1, "mmap");
  srand48(getpid());
  /* By default a timeout may last 50 µs longer. */
  prctl(PR_SET_TIMERSLACK, 1);
  fcntl(FUSE, F_SETFL, O_NONBLOCK);
  for (;;) {
    int64_t next = send_due_replies();
    if (read(FUSE, request, sizeof request) > 0) serve((struct fuse_in_header *)request);
    else if (errno == EAGAIN) wait_for_request(next);
    else if (errno == ENODEV) return 0;
    else if (errno != ENOENT && errno != EINTR) err(1, "read");
  }
}
