// Senders and receivers on the NATS C client. systems/nats-c.mjs compiles this program and controls it with one command
// per line on standard input. Each command is answered with one line of JSON on standard output.
//
//   send URL CHANNEL      Opens a sending connection.
//   receive URL CHANNEL   Opens a connection and subscribes to the channel.
//   flood SIZE            Starts publishing at full speed on every sending connection.
//   stop                  Stops publishing.
//   measure MS            Answers with the messages received per second, and the share of one core that was used.
//   count                 Answers with the number of messages received so far.
#include <nats/nats.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define MAX_CONNECTIONS 64
// The same size as the writes of the other systems. The library's default is 32 KiB.
#define IO_BUFFER_BYTES (256 * 1024)

// Aligned to a cache line, because each subscription counts on its own thread.
typedef struct {
  _Alignas(64) atomic_long received;
  natsConnection *connection;
  char subject[32];
  pthread_t thread;
} Client;

static Client clients[MAX_CONNECTIONS];
static int client_count;
static atomic_bool flooding;
static char *body;
static int body_size;

static void fail(const char *action, const char *reason) {
  fprintf(stderr, "NATS C client: %s: %s\n", action, reason);
  _exit(1);
}

static void check(const char *action, natsStatus status) {
  if (status != NATS_OK) fail(action, natsStatus_GetText(status));
}

// A receiver that the server drops as a slow consumer would otherwise lower the result unnoticed.
static void on_closed(natsConnection *connection, void *data) {
  fail("connection", "closed by the server");
}

static Client *open_client(const char *url, int channel) {
  if (client_count == MAX_CONNECTIONS) fail("connect", "too many connections in one process");
  Client *client = &clients[client_count++];
  snprintf(client->subject, sizeof client->subject, "bench.%d", channel);
  natsOptions *options;
  check("options", natsOptions_Create(&options));
  check("options", natsOptions_SetURL(options, url));
  check("options", natsOptions_SetTimeout(options, 60000));
  check("options", natsOptions_SetIOBufSize(options, IO_BUFFER_BYTES));
  check("options", natsOptions_SetAllowReconnect(options, false));
  check("options", natsOptions_SetClosedCB(options, on_closed, NULL));
  check("connect", natsConnection_Connect(&client->connection, options));
  natsOptions_Destroy(options);
  return client;
}

static void on_message(natsConnection *connection, natsSubscription *subscription, natsMsg *message, void *data) {
  Client *client = data;
  atomic_fetch_add_explicit(&client->received, 1, memory_order_relaxed);
  natsMsg_Destroy(message);
}

static void subscribe(Client *client) {
  natsSubscription *subscription;
  check("subscribe", natsConnection_Subscribe(&subscription, client->connection, client->subject, on_message, client));
  // Without limits, the library drops no message when the handler falls behind.
  check("subscribe", natsSubscription_SetPendingLimits(subscription, -1, -1));
  check("subscribe", natsConnection_FlushTimeout(client->connection, 60000));
}

static void *publish(void *data) {
  Client *client = data;
  while (flooding) check("publish", natsConnection_Publish(client->connection, client->subject, body, body_size));
  return NULL;
}

static void flood(int size) {
  body = calloc(1, size);
  if (body == NULL) fail("flood", "out of memory");
  body_size = size;
  flooding = true;
  for (int i = 0; i < client_count; i++) {
    if (pthread_create(&clients[i].thread, NULL, publish, &clients[i]) != 0) fail("flood", "cannot start a thread");
  }
}

static void stop(void) {
  flooding = false;
  for (int i = 0; i < client_count; i++) pthread_join(clients[i].thread, NULL);
  free(body);
}

static long received(void) {
  long total = 0;
  for (int i = 0; i < client_count; i++) total += clients[i].received;
  return total;
}

static double seconds(clockid_t clock) {
  struct timespec time;
  clock_gettime(clock, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

static void measure(int ms) {
  long before = received();
  double cpu = seconds(CLOCK_PROCESS_CPUTIME_ID);
  double begin = seconds(CLOCK_MONOTONIC);
  nats_Sleep(ms);
  double elapsed = seconds(CLOCK_MONOTONIC) - begin;
  double rate = (received() - before) / elapsed;
  printf("{\"rate\":%f,\"cpu\":%f}\n", rate, (seconds(CLOCK_PROCESS_CPUTIME_ID) - cpu) / elapsed);
}

static void run(const char *line) {
  char url[128];
  int number;
  if (sscanf(line, "measure %d", &number) == 1) {
    measure(number);
    return;
  }
  if (strcmp(line, "count\n") == 0) {
    printf("%ld\n", received());
    return;
  }
  if (sscanf(line, "send %127s %d", url, &number) == 2) open_client(url, number);
  else if (sscanf(line, "receive %127s %d", url, &number) == 2) subscribe(open_client(url, number));
  else if (sscanf(line, "flood %d", &number) == 1) flood(number);
  else if (strcmp(line, "stop\n") == 0) stop();
  else fail("unknown command", line);
  puts("null");
}

int main(void) {
  char line[256];
  while (fgets(line, sizeof line, stdin) != NULL) {
    run(line);
    fflush(stdout);
  }
  // Standard input ends when the benchmark exits, even after a crash.
  _exit(0);
}
