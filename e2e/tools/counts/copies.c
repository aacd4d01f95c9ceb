// Preloaded into a program, this counts the bytes of payloads that the C library copies for it.
// Payloads consist of PAYLOAD_BYTE, which the compiler's command line defines. That leaves out the structures that the program moves.
// The count is a 64-bit integer in the file that COPIED_BYTES_FILE names, which must have that size already.
//
// Compile it with -fno-builtin, or the compiler turns the calls below into calls of these very functions.

#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <malloc.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

// Other names for glibc's implementations. They work before any constructor has run, which dlsym's results would not.
void *__memcpy_chk(void *target, const void *source, size_t size, size_t target_size);
void *__memmove_chk(void *target, const void *source, size_t size, size_t target_size);
void *__libc_realloc(void *block, size_t size);

static _Atomic uint64_t copied_before_start;
static _Atomic uint64_t *copied = &copied_before_start;

[[gnu::constructor]] static void map_counter(void) {
  const char *path = getenv("COPIED_BYTES_FILE");
  if (path == nullptr) {
    errx(EXIT_FAILURE, "COPIED_BYTES_FILE is not set");
  }
  int file = open(path, O_RDWR);
  if (file < 0) {
    err(EXIT_FAILURE, "%s", path);
  }
  void *mapping = mmap(nullptr, sizeof *copied, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (mapping == MAP_FAILED) {
    err(EXIT_FAILURE, "%s", path);
  }
  close(file);
  copied = mapping;
}

static void count(const unsigned char *bytes, size_t size) {
  uint64_t matches = 0;
  for (size_t at = 0; at < size; at++) {
    matches += bytes[at] == PAYLOAD_BYTE;
  }
  atomic_fetch_add_explicit(copied, matches, memory_order_relaxed);
}

void *memcpy(void *restrict target, const void *restrict source, size_t size) {
  count(source, size);
  return __memcpy_chk(target, source, size, size);
}

void *memmove(void *target, const void *source, size_t size) {
  count(source, size);
  return __memmove_chk(target, source, size, size);
}

// glibc copies a block that moves without calling the functions above.
void *realloc(void *block, size_t size) {
  uintptr_t old_address = (uintptr_t)block;
  size_t old_size = malloc_usable_size(block);
  void *resized = __libc_realloc(block, size);
  if (resized != nullptr && (uintptr_t)resized != old_address) {
    count(resized, old_size < size ? old_size : size);
  }
  return resized;
}
