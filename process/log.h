/*
 * Diagnostics: "protofs: MESSAGE" on stderr or, in the daemon, to syslog or a file. The layers
 * below this module return errors and never log.
 *
 * Thread-safe, but call log_to_*() and log_adjust() before starting threads.
 */
#ifndef PROTOFS_PROCESS_LOG_H
#define PROTOFS_PROCESS_LOG_H

#include "base/reterr.h"

enum log_level { LOG_LEVEL_ERROR, LOG_LEVEL_WARNING, LOG_LEVEL_INFO };

/* -v (STEP 1) and -q (STEP -1), each time they are given. Warnings are the default. */
void log_adjust(int step);
bool log_shows(enum log_level level);

void log_to_syslog(void);
/*
 * Opens the log PATH, which is absolute, once; log_to_file() then appends to it, with the time in front of each line. When the file is
 * renamed or removed, a new one is made under its name for the next line. -errno of open(2); -ENOMEM.
 */
[[nodiscard]] int log_open_file(const char *path);
void log_to_file(void);
/* For a process without a terminal: logs to PATH or, if that is nullptr or unusable, to syslog. */
void log_to_background(const char *path);
/* Closes the file and the connection to syslog, and logs to stderr again. */
void log_reset(void);
/* Whether systemd has connected stderr to the journal, which also receives syslog. */
bool log_stderr_is_journal(void);

[[gnu::format(printf, 1, 2)]] void log_error(const char *format, ...);
[[gnu::format(printf, 1, 2)]] void log_warning(const char *format, ...);
[[gnu::format(printf, 1, 2)]] void log_info(const char *format, ...);

/*
 * Replaces the terminal's status line by WIDTH characters of LINE, until the next message. One
 * thread only.
 */
void log_status(const char *line, int width);
void log_status_clear(void);

/* A report callback that logs EVENT as a warning. ARG is ignored. */
void log_event(void *arg, const struct reterr *event);

#endif
