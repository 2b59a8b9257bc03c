/* Replaces both CTP libraries, of any version. It knows no record, apart from where an order has its OrderRef.
 *
 * A C++ object with virtual methods is a pointer to an array of functions, so plain C can be one. A request goes to
 * the front as a slot number and the record's bytes. The front replies with the slots of the program's Spi object to
 * call, and their arguments. api/ctp/front/link.py describes the frames.
 *
 * It is for 64-bit programs only. There the caller removes the arguments, so one signature serves every method.
 */
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#ifdef _WIN32
#include <winsock2.h>
#include <ws2tcpip.h>
#include <windows.h>
#define SHUT_RDWR SD_BOTH
#define MSG_NOSIGNAL 0
#define SOCK_CLOEXEC 0
#define pause_ms Sleep
#define now_ms GetTickCount64
#define interrupted() 0
#define refused() 0 /* Windows has no `ctp run` */
typedef SRWLOCK Lock;
#define lock AcquireSRWLockExclusive
#define unlock ReleaseSRWLockExclusive
#else
#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#define closesocket close
#define pause_ms(ms) usleep(1000 * (ms))
#define interrupted() (errno == EINTR)
#define refused() (errno == ECONNREFUSED)
typedef pthread_mutex_t Lock;
#define lock pthread_mutex_lock
#define unlock pthread_mutex_unlock
static uint64_t now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}
#endif

enum { SLOTS = 256, FRONTS_MAX = 16, RECORD_MAX = 4096, NAME_MAX_BYTES = 128, FRAME_MAX = 1 << 26, KEPT_MAX = 4096 };
enum { REFERENCE_BYTES = 13 }; /* of an OrderRef, with its final zero */
enum { SILENCE_S = 10, RETRY_MS = 200, REFUSED_RETRY_MS = 5000, QUERY_INTERVAL_MS = 1000 };
enum { HELLO = 0xFFFF, LOGGED_IN = 0xFFFE, CURSOR = 0xFFFD, ANSWERED = 0xFFFC, REFUSED = 0xFFFB }; /* not callbacks */
enum { BYTES = 0x1FFF, NAMES = 0x2000, THROTTLED = 0x4000, KEPT = 0x8000 };    /* the bits of a slot's description */
enum { RESUME = 1, RECONNECT = 3 };                                            /* where the private flow starts */
enum { NOT_CONNECTED = -1, TOO_MANY_UNANSWERED = -2, TOO_MANY_A_SECOND = -3 }; /* CTP's results of a request */
enum { ON_FRONT_DISCONNECTED = 1, READ_FAILED = 0x1001 };

typedef intptr_t Word;
typedef Word (*Callback)(void *, Word, Word, Word, Word);

/* build.py writes the rest into each copy: the CTP version, and a letter for each method that is handled here. */
static volatile struct {
    char mark[24], version[32], roles[2][16];
} stamp = {.mark = "qaexchange-ctp-stamp:"};

typedef struct Request {
    struct Request *next;
    int32_t length, slot, number, serial, session; /* the frame starts here */
    char data[];
} Request;
enum { REQUEST_HEAD = 5 * sizeof(int32_t) };

typedef struct {
    const void *methods; /* must be first */
    Callback **_Atomic spi;
    _Atomic int running, stopped, mode;
    int is_trader;
    char day[16];
#ifdef _WIN32
    HANDLE thread;
#endif
    /* Only the connection's thread uses these. */
    int pause, has_dropped_callbacks;
    FILE *flow;
    char cursor[128], flow_path[1024], refusal[512];
    /* The lock guards the rest. */
    Lock lock;
    Word socket;
    int online, logged_in, fronts, kept_count;
    int32_t session, serial, open_query;
    uint32_t reference_at;    /* the offset of OrderRef in an order */
    long long last_reference; /* the highest of this session */
    uint64_t next_query_ms;
    Request *kept, **kept_end; /* orders without an answer, oldest first; they are sent again after a reconnection */
    uint16_t slots[SLOTS];
    char front[FRONTS_MAX][256];
} Api;

static _Thread_local Api *calling_back;

/* Sending */

static int transfer(Word socket, char *data, size_t size, int sending) {
    while (size) {
        Word done = sending ? send(socket, data, size, MSG_NOSIGNAL) : recv(socket, data, size, 0);
        if (done < 0 && interrupted()) continue;
        if (done <= 0) {
            shutdown(socket, SHUT_RDWR); /* nothing may follow half a frame */
            return NOT_CONNECTED;
        }
        data += done, size -= done;
    }
    return 0;
}

static int transmit(Api *api, Request *request) {
    return transfer(api->socket, (char *)&request->length, sizeof(int32_t) + request->length, 1);
}

/* Fills in a blank OrderRef. A front cannot, because the next front would not know the name of an unanswered order. */
static void name_order(Api *api, char *reference) {
    char text[32] = "";
    memcpy(text, reference, REFERENCE_BYTES - 1);
    if (!text[strspn(text, " ")]) {
        snprintf(text, sizeof text, "%12lld", api->last_reference + 1);
        memcpy(reference, text, REFERENCE_BYTES);
    }
    if (atoll(text) > api->last_reference) api->last_reference = atoll(text);
}

static int send_request(Api *api, int slot, int32_t number, const void *data, size_t size, int keep) {
    Request *request = calloc(1, sizeof *request + size);
    if (!request) return NOT_CONNECTED;
    api->serial = api->serial % INT32_MAX + 1;
    request->length = REQUEST_HEAD - sizeof(int32_t) + size;
    request->slot = slot, request->number = number, request->serial = api->serial, request->session = api->session;
    if (data) memcpy(request->data, data, size);
    if (keep && (size_t)api->reference_at + REFERENCE_BYTES <= size) name_order(api, request->data + api->reference_at);
    int result = transmit(api, request);
    if (result || !keep) {
        free(request);
        return result;
    }
    *api->kept_end = request, api->kept_end = &request->next, api->kept_count++;
    return 0;
}

/* Sends one frame for each name. Its number says whether the name is the last. */
static int send_names(Api *api, int slot, char **names, int count) {
    int result = 0;
    for (int i = 0; names && i < count && !result; i++)
        result = send_request(api, slot, i == count - 1, names[i], names[i] ? strnlen(names[i], NAME_MAX_BYTES) : 0, 0);
    return result;
}

static int request(Api *api, int slot, void *record, int32_t number) {
    int kind = api->slots[slot];
    if (!api->online) return NOT_CONNECTED; /* so no password is sent to a server that is not our front */
    if (kind & NAMES) return send_names(api, slot, record, number);
    /* Between two logins, the program would file an order under its old session id. */
    if (kind & KEPT && !api->logged_in && api->day[0]) return NOT_CONNECTED;
    if ((kind & KEPT && api->kept_count >= KEPT_MAX) || (kind & THROTTLED && api->open_query))
        return TOO_MANY_UNANSWERED;
    if (kind & THROTTLED && now_ms() < api->next_query_ms) return TOO_MANY_A_SECOND;
    int result = send_request(api, slot, number, record, kind & BYTES, kind & KEPT);
    if (!result && kind & THROTTLED) api->open_query = api->serial, api->next_query_ms = now_ms() + QUERY_INTERVAL_MS;
    return result;
}

static void forget(Api *api, Request **place) {
    Request *request = *place;
    if (!(*place = request->next)) api->kept_end = place;
    api->kept_count--;
    free(request);
}

/* Receiving */

static void call_back(Api *api, int slot, const Word *arguments) {
    Callback **spi = api->spi;
    if (api->stopped) api->has_dropped_callbacks = 1;
    else if (spi) (*spi)[slot](spi, arguments[0], arguments[1], arguments[2], arguments[3]);
}

static void set_timeout(Word socket, int option, int seconds) {
#ifdef _WIN32
    DWORD limit = 1000 * seconds;
#else
    struct timeval limit = {seconds, 0};
#endif
    setsockopt(socket, SOL_SOCKET, option, (char *)&limit, sizeof limit);
}

static void go_online(Api *api, const char *slots, int32_t session, uint32_t reference_at) {
    lock(&api->lock);
    memcpy(api->slots, slots, sizeof api->slots);
    api->online = 1, api->session = session, api->open_query = 0;
    api->reference_at = reference_at, api->last_reference = 1; /* the login's MaxOrderRef */
    for (Request *request = api->kept; request; request = request->next) transmit(api, request);
    unlock(&api->lock);
}

static void mark_answered(Api *api, int32_t serial) {
    lock(&api->lock);
    if (api->open_query == serial) api->open_query = 0;
    Request **place = &api->kept;
    while (*place && (*place)->serial != serial) place = &(*place)->next;
    if (*place) forget(api, place);
    unlock(&api->lock);
}

static void save_cursor(Api *api, const char *cursor) {
    snprintf(api->cursor, sizeof api->cursor, "%.127s", cursor);
    api->mode = RECONNECT;
    if (!api->flow && !(api->flow = fopen(api->flow_path, "wb"))) return;
    rewind(api->flow);
    fprintf(api->flow, "%-127s", api->cursor);
    fflush(api->flow);
}

/* Handles one call of a frame. `size` is that of its first argument, which ends with a zero if it has any bytes. */
static int handle(Api *api, int slot, const Word *arguments, int size) {
    const char *first = size ? (const char *)arguments[0] : "";
    if (slot == REFUSED) {
        if (strncmp(api->refusal, first, sizeof api->refusal - 1)) fprintf(stderr, "qaexchange: %s\n", first);
        snprintf(api->refusal, sizeof api->refusal, "%.511s", first);
        api->pause = REFUSED_RETRY_MS;
        return -1;
    }
    if (!api->online) {
        if (slot != HELLO || size != sizeof api->slots) return -1;
        /* A front says how long it may be silent. One before 0.14.0 sends 0, and has slower heartbeats. */
        if (arguments[3] > 0 && arguments[3] < SILENCE_S) set_timeout(api->socket, SO_RCVTIMEO, (int)arguments[3]);
        go_online(api, first, (int32_t)arguments[1], (uint32_t)arguments[2]);
    } else if (slot == LOGGED_IN) {
        lock(&api->lock);
        snprintf(api->day, sizeof api->day, "%.8s", first);
        api->logged_in = 1;
        unlock(&api->lock);
    } else if (slot == CURSOR) {
        if (!api->has_dropped_callbacks) save_cursor(api, first);
    } else if (slot == ANSWERED) {
        mark_answered(api, (int32_t)arguments[0]);
    } else if (slot >= 0 && slot < SLOTS) {
        call_back(api, slot, arguments);
    } else {
        return -1;
    }
    return 0;
}

static int dispatch(Api *api, const char *at, const char *end) {
    while (at < end) {
        _Alignas(8) char records[4][RECORD_MAX + 8];
        int32_t head[9];
        Word arguments[4];
        if (end - at < (Word)sizeof head) return -1;
        memcpy(head, at, sizeof head), at += sizeof head;
        for (int i = 0; i < 4; i++) {
            int32_t size = head[1 + 2 * i];
            if (size < 0 || size > RECORD_MAX || size > end - at) return -1;
            memcpy(records[i], at, size), records[i][size] = 0, at += size;
            arguments[i] = size ? (Word)records[i] : head[2 + 2 * i];
        }
        if (handle(api, head[0], arguments, head[1])) return -1;
    }
    return 0;
}

/* Reads a whole frame before it makes any of its calls, so that a trade never arrives without its cursor. */
static int receive_frame(Api *api, Word socket) {
    uint32_t length;
    if (transfer(socket, (char *)&length, sizeof length, 0)) return -1;
    if (length > (api->online ? FRAME_MAX : RECORD_MAX)) return -1;
    char *frame = malloc(length + 1);
    int failed = !frame || transfer(socket, frame, length, 0) || dispatch(api, frame, frame + length);
    free(frame);
    return failed;
}

/* Connecting */

static void set_options(Word socket) {
    set_timeout(socket, SO_RCVTIMEO, SILENCE_S);
    set_timeout(socket, SO_SNDTIMEO, SILENCE_S);
    setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, (char *)&(int){1}, sizeof(int));
}

/* Only the front of `qaexchange ctp run` has a secret. It listens before the program starts, and never comes back. */
static void report_ended_front(void) {
    static int reported;
    if (__atomic_exchange_n(&reported, 1, __ATOMIC_RELAXED)) return;
    fputs("qaexchange: `ctp run` has ended, and its front with it. Keep the program in the foreground, or start "
          "`qaexchange ctp serve` and use `ctp run --front tcp://HOST:PORT`\n", stderr);
}

static void converse(Api *api, Word socket, const struct addrinfo *to, const char *secret) {
    lock(&api->lock), api->socket = socket, unlock(&api->lock);
    if (!api->stopped && !connect(socket, to->ai_addr, to->ai_addrlen)) {
        char hello[512];
        int size = snprintf(hello, sizeof hello, "qaexchange-ctp 1\n%s\n%.31s\n%.127s\n%s",
                            api->is_trader ? "Trader" : "Md", (const char *)stamp.version, secret, api->cursor);
        lock(&api->lock);
        int failed = send_request(api, HELLO, api->mode, hello, size, 0);
        unlock(&api->lock);
        while (!failed && !api->stopped) failed = receive_frame(api, socket);
    } else if (!api->stopped && *secret && refused()) {
        report_ended_front();
    }
    shutdown(socket, SHUT_RDWR); /* wakes a sender that holds the lock */
    lock(&api->lock);
    int was_online = api->online;
    api->online = api->logged_in = 0, api->socket = -1;
    closesocket(socket);
    unlock(&api->lock);
    if (was_online) call_back(api, ON_FRONT_DISCONNECTED, (Word[4]){READ_FAILED});
}

static void visit(Api *api, const char *address, const char *secret) {
    char host[256], port[8];
    struct addrinfo *found, hints = {.ai_socktype = SOCK_STREAM};
    if (sscanf(address, "tcp://[%255[^]]]:%7[0-9]", host, port) != 2 &&
        sscanf(address, "tcp://%255[^:]:%7[0-9]", host, port) != 2)
        return;
    if (getaddrinfo(host, port, &hints, &found)) return;
    for (struct addrinfo *to = found; to && !api->stopped; to = to->ai_next) {
        Word opened = socket(to->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (opened >= 0) set_options(opened), converse(api, opened, to, secret);
    }
    freeaddrinfo(found);
}

static void add_front(Api *api, const char *address, int size) {
    lock(&api->lock);
    if (api->fronts < FRONTS_MAX) snprintf(api->front[api->fronts++], sizeof api->front[0], "%.*s", size, address);
    unlock(&api->lock);
}

/* `qaexchange ctp run` sets this list, separated by commas. It replaces the program's own addresses. */
static const char *forced_fronts(void) { return getenv("QAEXCHANGE_CTP_FRONT"); }

static void *stay_connected(void *argument) {
    Api *api = calling_back = argument;
    const char *secret = forced_fronts() ? getenv("QAEXCHANGE_CTP_SECRET") : NULL;
    for (unsigned turn = 0; !api->stopped; turn++) {
        lock(&api->lock);
        const char *address = api->fronts ? api->front[turn % api->fronts] : "";
        unlock(&api->lock);
        api->pause = RETRY_MS;
        visit(api, address, secret ? secret : "");
        for (; api->pause > 0 && !api->stopped; api->pause -= 20) pause_ms(20);
    }
    lock(&api->lock);
    while (api->kept) forget(api, &api->kept);
    unlock(&api->lock);
    if (api->flow) fclose(api->flow);
    api->running = 0;
    return NULL;
}

/* The methods */

static void start(Api *api) {
    if (api->stopped || api->running) return;
    api->running = 1;
#ifdef _WIN32
    WSAStartup(0x202, &(WSADATA){0});
    GetModuleHandleExA(GET_MODULE_HANDLE_EX_FLAG_PIN | GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS, (const char *)&stamp,
                       &(HMODULE){0}); /* the thread's code must outlive FreeLibrary */
    api->thread = CreateThread(NULL, 0, (LPTHREAD_START_ROUTINE)(void *)stay_connected, api, 0, NULL);
    if (!api->thread) api->running = 0;
#else
    pthread_t thread;
    if (pthread_create(&thread, NULL, stay_connected, api)) api->running = 0;
    else pthread_detach(thread);
#endif
}

/* The object itself is never freed, because another thread may be in Join. */
static void release(Api *api) {
    api->stopped = 1;
#ifdef _WIN32 /* At exit, Windows ends all other threads before a DLL's destructors run. */
    if (api->thread && WaitForSingleObject(api->thread, 0) == WAIT_OBJECT_0) return;
#endif
    lock(&api->lock);
    if (api->socket >= 0) shutdown(api->socket, SHUT_RDWR);
    unlock(&api->lock);
    while (api->running && calling_back != api) pause_ms(1);
}

static Word call(Api *api, int slot, Word first, Word second) {
    int result = 0;
    switch (slot < (int)sizeof stamp.roles[0] ? stamp.roles[!api->is_trader][slot] : 0) {
    case 'R': release(api); break;
    case 'I': start(api); break;
    case 'J': while (!api->stopped) pause_ms(50); break;
    case 'D': return (Word)api->day;
    case 'F': if (first && !forced_fronts()) add_front(api, (char *)first, sizeof api->front[0] - 1); break;
    case 'S': api->spi = (Callback **)first; break;
    case 'P': if (!api->running) api->mode = (int32_t)first; break;
    case '-': break;
    default:
        lock(&api->lock);
        result = request(api, slot, (void *)first, (int32_t)second);
        unlock(&api->lock);
    }
    return result;
}

#define ROW(F, r) F(r##0) F(r##1) F(r##2) F(r##3) F(r##4) F(r##5) F(r##6) F(r##7) \
                  F(r##8) F(r##9) F(r##a) F(r##b) F(r##c) F(r##d) F(r##e) F(r##f)
#define EVERY_SLOT(F) ROW(F, 0x0) ROW(F, 0x1) ROW(F, 0x2) ROW(F, 0x3) ROW(F, 0x4) ROW(F, 0x5) ROW(F, 0x6) ROW(F, 0x7) \
                      ROW(F, 0x8) ROW(F, 0x9) ROW(F, 0xa) ROW(F, 0xb) ROW(F, 0xc) ROW(F, 0xd) ROW(F, 0xe) ROW(F, 0xf)
#define DEFINE(n) static Word slot_##n(Api *api, Word first, Word second) { return call(api, n, first, second); }
#define LIST(n) slot_##n,
EVERY_SLOT(DEFINE)
static Word (*const methods[SLOTS])(Api *, Word, Word) = {EVERY_SLOT(LIST)};

static Api *create(const char *flow_path, int is_trader) {
    Api *api = calloc(1, sizeof *api);
    if (!api) return NULL;
    api->methods = methods, api->is_trader = is_trader, api->mode = RESUME;
    api->socket = -1, api->kept_end = &api->kept;
    for (const char *list = forced_fronts(); list && *list; list += *list == ',') {
        add_front(api, list, strcspn(list, ","));
        list += strcspn(list, ",");
    }
    snprintf(api->flow_path, sizeof api->flow_path, "%sqaexchange.con", flow_path ? flow_path : "");
    FILE *flow = is_trader ? fopen(api->flow_path, "rb") : NULL;
    if (flow && !fgets(api->cursor, sizeof api->cursor, flow)) api->cursor[0] = 0;
    if (flow) fclose(flow);
    return api;
}

/* The static methods. Further arguments are ignored. */
Api *create_trader(const char *flow_path) { return create(flow_path, 1); }
Api *create_md(const char *flow_path) { return create(flow_path, 0); }
const char *api_version(void) { return (const char *)stamp.version; }

#ifndef _WIN32 /* library.def has their C++ names on Windows */
#define EXPORT(function, name) __typeof__(function) name __attribute__((alias(#function)));
EXPORT(create_trader, _ZN19CThostFtdcTraderApi19CreateFtdcTraderApiEPKc)
EXPORT(create_trader, _ZN19CThostFtdcTraderApi19CreateFtdcTraderApiEPKcb)
EXPORT(api_version, _ZN19CThostFtdcTraderApi13GetApiVersionEv)
EXPORT(create_md, _ZN15CThostFtdcMdApi15CreateFtdcMdApiEPKcbb)
EXPORT(create_md, _ZN15CThostFtdcMdApi15CreateFtdcMdApiEPKcbbb)
EXPORT(api_version, _ZN15CThostFtdcMdApi13GetApiVersionEv)
#endif
