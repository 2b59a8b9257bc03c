/* An LD_PRELOAD library that offsets the wall clock by the value in a file.
 *
 * The file holds one signed 64-bit number of seconds and is memory-mapped, so changes apply immediately. Monotonic
 * clocks, sleeps and timeouts are unaffected. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static int (*real_clock_gettime)(clockid_t, struct timespec *);
static const volatile int64_t *offset_s;

__attribute__((constructor)) static void begin(void)
{
    const char *path = getenv("QAEXCHANGE_CHAOS_CLOCK");
    int descriptor = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    real_clock_gettime = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    if (descriptor >= 0) {
        void *mapped = mmap(NULL, sizeof *offset_s, PROT_READ, MAP_SHARED, descriptor, 0);
        if (mapped != MAP_FAILED)
            offset_s = mapped;
        close(descriptor);
    }
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
    if (!real_clock_gettime) /* another library's constructor came first */
        begin();
    int failed = real_clock_gettime(clock, now);
    if (!failed && offset_s && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE))
        now->tv_sec += *offset_s;
    return failed;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone)
{
    struct timespec precise;
    (void)zone;
    if (clock_gettime(CLOCK_REALTIME, &precise))
        return -1;
    now->tv_sec = precise.tv_sec;
    now->tv_usec = precise.tv_nsec / 1000;
    return 0;
}

time_t time(time_t *result)
{
    struct timespec precise;
    clock_gettime(CLOCK_REALTIME, &precise);
    if (result)
        *result = precise.tv_sec;
    return precise.tv_sec;
}

/* A Python that was built for an old C library gives its locks a deadline on the wall clock. */
int sem_timedwait(sem_t *restrict semaphore, const struct timespec *restrict deadline)
{
    static __typeof__(sem_timedwait) *real_sem_timedwait;
    if (!real_sem_timedwait)
        real_sem_timedwait = dlsym(RTLD_NEXT, "sem_timedwait");
    struct timespec real_deadline = {deadline->tv_sec - (offset_s ? *offset_s : 0), deadline->tv_nsec};
    return real_sem_timedwait(semaphore, &real_deadline);
}
