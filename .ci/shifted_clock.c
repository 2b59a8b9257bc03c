/* The LD_PRELOAD library of `.ci/at`. It adds OFFSET_S to the wall clock, and to the modification time of each file
 * that was written since the real time START_S. Monotonic clocks are unaffected.
 *
 * libfaketime 0.9.10 is unsuitable, because it breaks `time.sleep` in Python 3.11. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <semaphore.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <time.h>

/* Declare `real`, the C library's own version of a function. */
#define FIND_REAL(name)            \
    static __typeof__(name) *real; \
    if (!real)                     \
        real = dlsym(RTLD_NEXT, #name)

static long offset_s = OFFSET_S;

/* Installers and their child processes keep the real clock, or they would reject the registry's certificate. */
__attribute__((constructor)) static void spare_installers(int count, char **words)
{
    static const char *const installers[] = {"uv", "pip", "npm", "npm-cli.js"};
    for (int place = 0; place < count && place < 3; place++) /* as in `python -m pip` */
        for (size_t number = 0; number < sizeof installers / sizeof *installers; number++)
            if (!strcmp(basename(words[place]), installers[number])) {
                offset_s = 0;
                unsetenv("LD_PRELOAD");
            }
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
    FIND_REAL(clock_gettime);
    int failed = real(clock, now);
    if (!failed && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE))
        now->tv_sec += offset_s;
    return failed;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone)
{
    FIND_REAL(gettimeofday);
    int failed = real(now, zone);
    if (!failed)
        now->tv_sec += offset_s;
    return failed;
}

time_t time(time_t *result)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (result)
        *result = now.tv_sec;
    return now.tv_sec;
}

/* The locks of `multiprocessing` wait until a time of the wall clock. */
int sem_timedwait(sem_t *restrict semaphore, const struct timespec *restrict deadline)
{
    FIND_REAL(sem_timedwait);
    struct timespec real_deadline = {deadline->tv_sec - offset_s, deadline->tv_nsec};
    return real(semaphore, &real_deadline);
}

/* Older files keep their time, so Python's cached bytecode stays valid. So do files whose time a program has set. */
static int shift_file_time(int failed, struct stat64 *status)
{
    if (!failed && status->st_mtime >= START_S && status->st_mtime <= time(NULL) - offset_s)
        status->st_mtime += offset_s;
    return failed;
}

int stat64(const char *restrict path, struct stat64 *restrict status)
{
    FIND_REAL(stat64);
    return shift_file_time(real(path, status), status);
}

int lstat64(const char *restrict path, struct stat64 *restrict status)
{
    FIND_REAL(lstat64);
    return shift_file_time(real(path, status), status);
}

int fstat64(int descriptor, struct stat64 *status)
{
    FIND_REAL(fstat64);
    return shift_file_time(real(descriptor, status), status);
}

int fstatat64(int folder, const char *restrict path, struct stat64 *restrict status, int flags)
{
    FIND_REAL(fstatat64);
    return shift_file_time(real(folder, path, status, flags), status);
}

/* A Python that was built for an old C library calls these instead. */
int __xstat64(int version, const char *path, struct stat64 *status)
{
    return stat64(path, status);
}

int __lxstat64(int version, const char *path, struct stat64 *status)
{
    return lstat64(path, status);
}

int __fxstat64(int version, int descriptor, struct stat64 *status)
{
    return fstat64(descriptor, status);
}

int __fxstatat64(int version, int folder, const char *path, struct stat64 *status, int flags)
{
    return fstatat64(folder, path, status, flags);
}
