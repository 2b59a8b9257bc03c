/* Many users, each on its own connection to /ws or to etcd. A client in Python would be slower than the servers.

   load ws|etcd PORT USERS FILE     FILE has a line "TOKEN ACCOUNT" for each user of /ws

   It prints a line once all are connected. Each input line "RATE SECONDS FOLLOW" then starts a phase, whose result is
   a line of JSON. With FOLLOW, all users follow the order book, or watch the key, from then on. Random users send
   requests at random times, and latency counts from the time that a request was due. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <math.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

enum { IN_FLIGHT_MAX = 512, BUFFER_BYTES = 1 << 17, OPENING_MAX = 32, WARM_UP_S = 1, PATIENCE_S = 3, SETUP_S = 60 };
enum { DATA = 0, HEADERS = 1, SETTINGS = 4, PING = 6, WINDOW_UPDATE = 8, END_STREAM = 1, ACK = 1, END_HEADERS = 4 };
enum { WATCH_STREAM = 1, STATUS_200 = 0x88, WS_TEXT = 1, WS_PING = 9, WS_PONG = 10 };

typedef unsigned char byte;
typedef struct {
    int fd, buffered, is_open, is_watching;
    unsigned sent, answered, updates, reads, updated_in_read;
    double due[IN_FLIGHT_MAX];
    char account[40];
    byte *buffer;
} User;

static User *users;
static int count, is_etcd, poller, opening, closed, succeeded, failed, shed;
static double *latencies, start = INFINITY, end;

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void answered(User *user, unsigned number, int is_success) {
    double due = user->due[number % IN_FLIGHT_MAX];
    if (due < start) return;
    if (is_success) latencies[succeeded++] = now() - due;
    else failed++;
}

/* Updates that arrive together count as one, because the user learns nothing from the older ones. */
static void updated(User *user) {
    double time = now();
    user->updates += start <= time && time < end && user->updated_in_read != user->reads;
    user->updated_in_read = user->reads;
}

/* WebSocket (RFC 6455), with a mask of zero */

static void ws_send(User *user, int opcode, const void *body, int size) {
    byte frame[1024] = {0x80 | opcode, 0x80 | (size < 126 ? size : 126)};
    int head = size < 126 ? 6 : 8;
    if (size >= 126) frame[2] = size >> 8, frame[3] = size;
    memcpy(frame + head, body, size);
    send(user->fd, frame, head + size, MSG_NOSIGNAL);
}

static int has(const byte *body, int size, const char *text) {
    return memmem(body, size < 64 ? size : 64, text, strlen(text)) != NULL;
}

/* Count the orders that admission control sheds, and print the first other rejection of a phase. */
static void ws_answered(User *user, const byte *body, int size) {
    int failed_before = failed;
    answered(user, user->answered++, has(body, size, "\"success\":true"));
    if (failed == failed_before) return;
    if (memmem(body, size, "OVERLOADED", strlen("OVERLOADED"))) shed++;
    else if (failed == shed + 1) warnx("rejected: %.*s", size, body);
}

/* Handle the first frame of the input. Return its size, or 0 if it is incomplete. */
static int ws_read(User *user, byte *input, int available) {
    if (!user->is_open) {
        byte *last = memmem(input, available, "\r\n\r\n", 4);
        if (last && !has(input, available, " 101 ")) errx(1, "refused: %.*s", available, input);
        return (user->is_open = last != NULL) ? last + 4 - input : 0;
    }
    if (available < 2 || (input[1] == 126 && available < 4)) return 0;
    int head = input[1] == 126 ? 4 : 2, size = head == 4 ? input[2] << 8 | input[3] : input[1];
    if (available < head + size) return 0;
    byte *body = input + head;
    if ((input[0] & 15) == WS_PING) ws_send(user, WS_PONG, body, size);
    else if (has(body, size, "orderbook")) updated(user);
    else if (has(body, size, "order_response")) ws_answered(user, body, size);
    else if (has(body, size, "\"success\":true")) opening--;
    else if (has(body, size, "\"success\":false")) errx(1, "refused: %.*s", size, body);
    return head + size;
}

/* Half of the orders rest near 70,000, and half trade. */
static void ws_order(User *user) {
    char text[400];
    int buys = (user - users) % 2, takes = lrand48() % 2, ticks = takes ? -5 : 1 + lrand48() % 5;
    ws_send(user, WS_TEXT, text, sprintf(text,
        "{\"type\":\"submit_order\",\"account_id\":\"%s\",\"instrument_id\":\"SHFE.cu2701\",\"direction\":\"%s\","
        "\"offset\":\"OPEN\",\"volume\":1,\"price\":%d,\"time_condition\":\"%s\"}",
        user->account, buys ? "BUY" : "SELL", 70000 + (buys ? -10 : 10) * ticks, takes ? "IOC" : "GFD"));
}

/* gRPC on HTTP/2 (RFC 9113) */

static void h2_send(User *user, int kind, int flags, unsigned stream, const void *body, int size) {
    byte frame[512] = {0, size >> 8, size, kind, flags, stream >> 24, stream >> 16, stream >> 8, stream};
    memcpy(frame + 9, body, size);
    send(user->fd, frame, 9 + size, MSG_NOSIGNAL | (kind == HEADERS ? MSG_MORE : 0));
}

static void grpc_call(User *user, unsigned stream, const char *path, const void *message, int size) {
    char block[200]; /* POST, http, :path, :authority and content-type, by their HPACK indexes */
    h2_send(user, HEADERS, END_HEADERS, stream, block, sprintf(block,
        "\x83\x86\x04%c%s\x01\x09" "127.0.0.1" "\x0f\x10\x10" "application/grpc", (int)strlen(path), path));
    byte body[200] = {0, 0, 0, 0, size};
    memcpy(body + 5, message, size);
    h2_send(user, DATA, stream == WATCH_STREAM ? 0 : END_STREAM, stream, body, 5 + size);
}

static int h2_read(User *user, byte *input, int available) {
    if (available < 9) return 0;
    int size = input[1] << 8 | input[2], kind = input[3], flags = input[4];
    int stream = input[6] << 16 | input[7] << 8 | input[8];
    if (available < 9 + size) return 0;
    if (kind == SETTINGS && flags & ACK) opening--;
    else if (kind == SETTINGS) h2_send(user, SETTINGS, ACK, 0, "", 0);
    else if (kind == PING && !(flags & ACK)) h2_send(user, PING, ACK, 0, input + 9, size);
    else if (stream == WATCH_STREAM && kind == DATA) {
        opening -= !user->is_watching;
        user->is_watching = 1;
        updated(user);
    } else if (stream > WATCH_STREAM && kind == HEADERS && flags & END_STREAM)
        answered(user, stream / 2 - 1, input[9] != STATUS_200); /* a failure has the status in its trailers */
    return 9 + size;
}

static void etcd_put(User *user) {
    byte put[105] = "\x0a\x01k\x12\x64"; /* the key "k", and 100 bytes */
    grpc_call(user, 2 * user->sent + 3, "/etcdserverpb.KV/Put", put, sizeof put);
}

/* Both */

static void receive(User *user) {
    int got = read(user->fd, user->buffer + user->buffered, BUFFER_BYTES - user->buffered), used = 0, size;
    if (got <= 0) {
        close(user->fd);
        user->fd = -1;
        closed++;
        return;
    }
    user->buffered += got;
    user->reads++;
    while ((size = (is_etcd ? h2_read : ws_read)(user, user->buffer + used, user->buffered - used))) used += size;
    memmove(user->buffer, user->buffer + used, user->buffered -= used);
}

static void receive_until(double until) {
    struct epoll_event events[64];
    double left = fmax(0, until - now());
    int ready = epoll_pwait2(poller, events, 64, &(struct timespec){left, fmod(left, 1) * 1e9}, NULL);
    for (int i = 0; i < ready; i++) receive(events[i].data.ptr);
}

static void wait_for_openings(int most) {
    for (double until = now() + SETUP_S; opening > most; receive_until(until))
        if (closed || now() > until) errx(1, "%d connections were closed, and %d got no answer", closed, opening);
}

static void connect_user(User *user, int port, FILE *logins) {
    struct sockaddr_in address = {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}};
    char token[1024];
    user->buffer = malloc(BUFFER_BYTES);
    user->fd = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(user->fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (connect(user->fd, (void *)&address, sizeof address)) err(1, "connect");
    epoll_ctl(poller, EPOLL_CTL_ADD, user->fd, &(struct epoll_event){EPOLLIN, {user}});
    if (is_etcd) {
        dprintf(user->fd, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        h2_send(user, SETTINGS, 0, 0, "\0\4\x7f\0\0\0", 6); /* windows that never need an update */
        h2_send(user, WINDOW_UPDATE, 0, 0, "\x7f\0\0\0", 4);
        return;
    }
    if (!logins || fscanf(logins, "%1023s %39s", token, user->account) != 2) errx(1, "too few tokens");
    dprintf(user->fd, "GET /ws HTTP/1.1\r\nHost: 127.0.0.1:%d\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        "Sec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\nSec-WebSocket-Version: 13\r\n"
        "Authorization: Bearer %s\r\n\r\n", port, token);
}

static void follow(void) {
    const char *text = "{\"type\":\"subscribe\",\"channels\":[\"orderbook\"],\"instruments\":[\"SHFE.cu2701\"],\"depth\":5}";
    for (User *user = users; user < users + count; user++) {
        if (is_etcd) grpc_call(user, WATCH_STREAM, "/etcdserverpb.Watch/Watch", "\x0a\x03\x0a\x01k", 5);
        else ws_send(user, WS_TEXT, text, strlen(text));
        opening++;
        wait_for_openings(OPENING_MAX);
    }
    wait_for_openings(0);
}

static int ascending(const void *a, const void *b) {
    return (*(double *)a > *(double *)b) - (*(double *)a < *(double *)b);
}

/* Requests that failed or got no answer count as the slowest. If the percentile is one of them, it is null. */
static void print_percentile(int percent, int sent) {
    int rank = sent * percent / 100;
    if (rank < succeeded) printf("\"p%d_ms\": %.3f, ", percent, latencies[rank] * 1e3);
    else printf("\"p%d_ms\": null, ", percent);
}

static void run_phase(double rate, double seconds) {
    int sent = succeeded = failed = shed = 0;
    unsigned fewest = -1;
    double cpu = clock(), began = now();
    latencies = realloc(latencies, sizeof(double) * (2 * rate * seconds + 1000));
    start = began + WARM_UP_S;
    end = start + seconds;
    for (double due = began; now() < end || due < end; receive_until(fmin(due, end)))
        for (; due <= now() && due < end; due -= log(1 - drand48()) / rate) {
            User *user = users + lrand48() % count;
            user->due[user->sent % IN_FLIGHT_MAX] = due;
            (is_etcd ? etcd_put : ws_order)(user);
            user->sent++;
            sent += due >= start;
        }
    while (succeeded + failed < sent && now() < end + PATIENCE_S) receive_until(end + PATIENCE_S);
    for (User *user = users; user < users + count; user++) {
        if (user->updates < fewest) fewest = user->updates;
        user->updates = 0;
    }
    qsort(latencies, succeeded, sizeof(double), ascending);
    printf("{");
    print_percentile(50, sent);
    print_percentile(99, sent);
    printf("\"shed\": %d, \"unanswered\": %d, ", shed, sent - succeeded - failed);
    printf("\"sent\": %d, \"failed\": %d, \"closed\": %d, \"updates_per_s\": %.2f, \"client_cores\": %.2f}\n",
        sent, sent - succeeded, closed, fewest / seconds, (clock() - cpu) / CLOCKS_PER_SEC / (now() - began));
}

int main(int argc, char **argv) {
    if (argc != 5) errx(2, "usage: load ws|etcd PORT USERS FILE");
    FILE *logins = fopen(argv[4], "r");
    setlinebuf(stdout);
    is_etcd = !strcmp(argv[1], "etcd");
    users = calloc(count = atoi(argv[3]), sizeof(User));
    poller = epoll_create1(0);
    for (User *user = users; user < users + count; user++) {
        connect_user(user, atoi(argv[2]), logins);
        opening++;
        wait_for_openings(OPENING_MAX);
    }
    wait_for_openings(0);
    puts("connected");
    for (int follows, followed = 0;; followed |= follows) {
        double rate, seconds;
        while (!poll(&(struct pollfd){STDIN_FILENO, POLLIN}, 1, 0)) receive_until(now() + 0.05);
        if (scanf("%lf %lf %d", &rate, &seconds, &follows) != 3) return 0;
        if (follows && !followed) follow();
        run_phase(rate, seconds);
    }
}
