/* Writes diagnostics to stderr, syslog or a log file. */
#include "process/log.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

#include "base/lock.h"

constexpr int LOG_LINE_SIZE = 2048;

static struct {
	enum log_level level;
	enum { TO_STDERR, TO_SYSLOG, TO_FILE } to;
	char *path;      /* of log_open_file */
	bool has_status; /* stderr ends with a line of log_status() */

	struct mutex lock; /* a leaf */
	int fd;            /* the open log file, or -1; under LOCK */
} output = {.level = LOG_LEVEL_WARNING, .lock = MUTEX_INITIALIZER("process.log"), .fd = -1};

void log_adjust(int step)
{
	int level = (int)output.level + step;
	if (level < LOG_LEVEL_ERROR)
		level = LOG_LEVEL_ERROR;
	if (level > LOG_LEVEL_INFO)
		level = LOG_LEVEL_INFO;
	output.level = (enum log_level)level;
}

bool log_shows(enum log_level level)
{
	return level <= output.level;
}

void log_to_syslog(void)
{
	openlog("protofs", LOG_PID, LOG_DAEMON);
	output.to = TO_SYSLOG;
}

static int open_path(const char *path)
{
	int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW, 0640);
	return fd < 0 ? -errno : fd;
}

int log_open_file(const char *path)
{
	int fd = open_path(path);
	if (fd < 0)
		return fd;
	output.path = strdup(path);
	output.fd = fd;
	return output.path ? 0 : -ENOMEM;
}

void log_to_file(void)
{
	output.to = TO_FILE;
}

void log_to_background(const char *path)
{
	if (path && log_open_file(path) == 0)
		log_to_file();
	else
		log_to_syslog();
}

void log_reset(void)
{
	closelog();
	if (output.path)
		(void)close(output.fd);
	free(output.path);
	output.path = nullptr;
	output.to = TO_STDERR;
}

bool log_stderr_is_journal(void)
{
	const char *journal = getenv("JOURNAL_STREAM");
	char stream[48];
	struct stat st;

	if (!journal || fstat(STDERR_FILENO, &st) < 0)
		return false;
	(void)snprintf(stream, sizeof(stream), "%llu:%llu", (unsigned long long)st.st_dev,
		       (unsigned long long)st.st_ino);
	return strcmp(stream, journal) == 0;
}

/* Under LOCK. Reopens PATH after log rotation. On failure, the old file stays in use. */
static void follow_path(void)
{
	struct stat there, ours;

	if (stat(output.path, &there) == 0 && fstat(output.fd, &ours) == 0 &&
	    there.st_ino == ours.st_ino && there.st_dev == ours.st_dev)
		return;
	int fd = open_path(output.path);
	if (fd < 0)
		return;
	(void)close(output.fd);
	output.fd = fd;
}

static int priority_of(enum log_level level)
{
	switch (level) {
	case LOG_LEVEL_ERROR:
		return LOG_ERR;
	case LOG_LEVEL_WARNING:
		return LOG_WARNING;
	case LOG_LEVEL_INFO:
		return LOG_INFO;
	}
	return LOG_ERR;
}

/* One write(2) a line, so that lines of several threads and processes stay whole. */
static void write_line(int fd, const char *prefix, const char *message)
{
	char line[LOG_LINE_SIZE + 64];
	int length = snprintf(line, sizeof(line), "%s%s\n", prefix, message);
	if (length <= 0)
		return;
	size_t size = (size_t)length < sizeof(line) ? (size_t)length : sizeof(line) - 1;
	line[size - 1] = '\n';
	ssize_t n = write(fd, line, size);
	(void)n; /* a failure to log cannot be logged */
}

static void write_file(const char *message)
{
	char prefix[64];
	time_t now = time(nullptr);
	struct tm utc;

	if (!gmtime_r(&now, &utc) || !strftime(prefix, sizeof(prefix), "%FT%TZ ", &utc))
		prefix[0] = '\0';
	mutex_lock(&output.lock);
	follow_path();
	write_line(output.fd, prefix, message);
	mutex_unlock(&output.lock);
}

void log_status(const char *line, int width)
{
	(void)fprintf(stderr, "\r\033[K%.*s", width, line);
	(void)fflush(stderr);
	output.has_status = true;
}

void log_status_clear(void)
{
	if (!output.has_status)
		return;
	log_status("", 0);
	output.has_status = false;
}

static void write_message(enum log_level level, const char *message)
{
	switch (output.to) {
	case TO_FILE:
		write_file(message);
		break;
	case TO_SYSLOG:
		syslog(priority_of(level), "%s", message);
		break;
	case TO_STDERR:
		log_status_clear();
		write_line(STDERR_FILENO, "protofs: ", message);
		break;
	}
}

/* Messages repeat the user's arguments, and a URL may have a password or Azure's signature. */
static void hide_secrets(char *message)
{
	for (char *url = message; (url = strstr(url, "://"));) {
		url += strlen("://");
		const size_t length = strcspn(url, " '\"");
		const char *host = memrchr(url, '@', strcspn(url, "/ '\""));
		char *password = host ? memchr(url, ':', (size_t)(host - url)) : nullptr;
		char *signature = memmem(url, length, "sig=", strlen("sig="));

		if (password)
			memset(password + 1, '*', (size_t)(host - password - 1));
		if (signature && strchr("?&", signature[-1])) {
			signature += strlen("sig=");
			memset(signature, '*', strcspn(signature, "& '\""));
		}
	}
}

[[gnu::format(printf, 2, 0)]] static void log_va(enum log_level level, const char *format,
						 va_list args)
{
	char message[LOG_LINE_SIZE];
	int saved_errno = errno;

	if (!log_shows(level))
		return;
	(void)vsnprintf(message, sizeof(message), format, args);
	hide_secrets(message);
	write_message(level, message);
	errno = saved_errno;
}

void log_error(const char *format, ...)
{
	va_list args;
	va_start(args, format);
	log_va(LOG_LEVEL_ERROR, format, args);
	va_end(args);
}

void log_warning(const char *format, ...)
{
	va_list args;
	va_start(args, format);
	log_va(LOG_LEVEL_WARNING, format, args);
	va_end(args);
}

void log_info(const char *format, ...)
{
	va_list args;
	va_start(args, format);
	log_va(LOG_LEVEL_INFO, format, args);
	va_end(args);
}

void log_event(void *, const struct reterr *event)
{
	log_warning("%s", event->text);
}
