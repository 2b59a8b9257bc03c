/* Calls the trader library of CTP 6.7.11 from two threads and from its callbacks, until its input ends. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { RELEASE, INIT, JOIN, GET_TRADING_DAY, REGISTER_FRONT = 5, REGISTER_SPI = 8, NAMES = 11, REQUESTS = 12 };
typedef long (*Method)(void *, const void *, long);
Method **create_trader(const char *flow_path);

static Method **api, callbacks[256], *spi = callbacks;
static char record[4096], long_text[2000];
static atomic_int sent, called, ended;

static long call(int slot, const void *argument, long number) { return (*api)[slot](api, argument, number); }

static long called_back(void *self, const void *argument, long number) {
    call(REQUESTS + called++ % 4, record, 0);
    return 0;
}

static void *send_requests(void *unused) {
    const char *names[] = {"cu2701", NULL, long_text};
    for (int i = 0; !ended; i++, usleep(200)) {
        sent += !(int)call(REQUESTS + i % 4, i % 7 ? record : NULL, i);
        call(NAMES, i % 5 ? names : NULL, i % 5 - 1);
    }
    return NULL;
}

int main(int count, char **arguments) {
    pthread_t threads[2];
    memset(long_text, 'x', sizeof long_text - 1);
    for (int i = 0; i < 256; i++) callbacks[i] = called_back;
    api = create_trader(long_text);
    call(RELEASE, NULL, 0);
    static Method **volatile first; /* a released object stays allocated */
    first = api, api = create_trader("");
    call(REGISTER_SPI, &spi, 0);
    call(REGISTER_FRONT, long_text, 0);
    for (int i = 0; i < 20; i++) call(REGISTER_FRONT, arguments[1], 0);
    call(INIT, NULL, 0), call(INIT, NULL, 0);
    for (int i = 0; i < 2; i++) pthread_create(threads + i, NULL, send_requests, NULL);
    getchar();
    call(RELEASE, NULL, 0), call(JOIN, NULL, 0);
    ended = 1;
    for (int i = 0; i < 2; i++) pthread_join(threads[i], NULL);
    printf("%d %d %s\n", sent, called, (char *)call(GET_TRADING_DAY, NULL, 0));
}
