/*
 * The rates of the last minutes, for the charts of the status page. It exists only in a daemon that
 * serves the page, and outlives its roles. Thread-safe; its lock is a leaf.
 */
#ifndef PROTOFS_DAEMON_HTTP_TIMELINE_H
#define PROTOFS_DAEMON_HTTP_TIMELINE_H

struct fs;
struct json_writer;
struct timeline;

[[nodiscard]] int timeline_new(struct timeline **ret); /* -ENOMEM */
void timeline_free(struct timeline *timeline);         /* accepts nullptr; it must be stopped */

/* Samples FS every second, on a new thread, until timeline_stop(). -EAGAIN. */
[[nodiscard]] int timeline_start(struct timeline *timeline, struct fs *fs);
/* Accepts nullptr, and a timeline that was not started. */
void timeline_stop(struct timeline *timeline);

/* Writes the member "timeline" of the open map: the samples with their ages, oldest first. */
void timeline_as_json(struct timeline *timeline, struct json_writer *w);

#endif
