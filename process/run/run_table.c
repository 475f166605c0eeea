/* The supervisors of a mount, and the choice of a better leader for them; see run_table.h. */
#include "process/run/run_table.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/thread/backoff.h"

void run_table_init(struct run_table *table)
{
	*table = (struct run_table){.count = 0};
	mutex_init(&table->lock, "process.run_table");
}

void run_table_done(struct run_table *table)
{
	mutex_done(&table->lock);
}

/* ---- One command; all static functions need the lock ----------------------------------------- */

static struct run_command *find(struct run_table *table, const char *name)
{
	for (size_t i = 0; i < table->count; i++)
		if (strcmp(table->commands[i].name, name) == 0)
			return &table->commands[i];
	return nullptr;
}

static bool is_heard(const struct run_command *command, uint64_t now_ms)
{
	return now_ms < command->heard_ms + RUN_ABSENT_MS;
}

/* A run has recovered once it has clearly outlasted the one before. */
static bool is_failing(const struct run_command *command, uint64_t now_ms)
{
	if (command->state == RUN_RUNNING &&
	    now_ms >= command->started_ms + command->lasted_ms + RUN_STABLE_MS)
		return false;
	return command->failures >= RUN_FAILURES_MAX || now_ms < command->rests_until_ms;
}

static bool is_served(const struct run_command *command, uint64_t now_ms)
{
	return command->state == RUN_FINISHED ||
	       (is_heard(command, now_ms) && !is_failing(command, now_ms));
}

static void end_run(struct run_command *command, bool failed, uint64_t now_ms)
{
	if (command->state != RUN_RUNNING)
		return;
	if (now_ms >= command->started_ms + RUN_SHORT_MS) {
		command->failures = 0;
		command->rest_ms = 0;
	}
	if (failed) {
		command->failures++;
		command->lasted_ms = now_ms - command->started_ms;
	} else if (!is_failing(command, now_ms)) {
		command->failures = 0;
	}
	command->state = RUN_IDLE;
}

static void apply(struct run_command *command, enum run_event event, uint64_t now_ms)
{
	command->heard_ms = now_ms;
	if (event == RUN_EVENT_PRESENT)
		return;
	/* A start during a run means that the supervisor was killed with its command. */
	end_run(command, event == RUN_EVENT_FAILED || event == RUN_EVENT_STARTED, now_ms);
	if (event == RUN_EVENT_STARTED) {
		command->state = RUN_RUNNING;
		command->started_ms = now_ms;
	} else if (event == RUN_EVENT_FINISHED) {
		command->state = RUN_FINISHED;
		command->failures = 0;
	}
}

/* ---- Events ---------------------------------------------------------------------------------- */

/* A full table forgets the supervisor that has been absent for longest. */
static struct run_command *add(struct run_table *table, const char *name, uint64_t now_ms)
{
	struct run_command *slot = table->commands;

	if (table->count < RUN_COMMANDS_MAX) {
		slot += table->count++;
	} else {
		for (size_t i = 1; i < table->count; i++)
			if (table->commands[i].heard_ms < slot->heard_ms)
				slot = &table->commands[i];
		if (is_heard(slot, now_ms))
			return nullptr;
	}
	*slot = (struct run_command){.state = RUN_IDLE};
	(void)snprintf(slot->name, sizeof(slot->name), "%s", name);
	return slot;
}

/* Returns the name in REPORT, or nullptr. */
static const char *parse(const char *report, enum run_event *ret)
{
	for (enum run_event event = 0; event < RUN_EVENTS; event++) {
		const char *prefix = run_event_prefix(event);
		if (strncmp(report, prefix, strlen(prefix)) == 0) {
			*ret = event;
			return report + strlen(prefix);
		}
	}
	return nullptr;
}

int run_table_hear(struct run_table *table, const char *report, uint64_t now_ms)
{
	enum run_event event = RUN_EVENT_PRESENT;
	const char *name = parse(report, &event);

	if (!name || !run_name_is_plain(name))
		return -EINVAL;
	mutex_lock(&table->lock);
	struct run_command *command = find(table, name);
	if (!command)
		command = add(table, name, now_ms);
	if (command)
		apply(command, event, now_ms);
	mutex_unlock(&table->lock);
	return command ? 0 : -ENOSPC;
}

void run_table_set_programs(struct run_table *table, unsigned count)
{
	mutex_lock(&table->lock);
	table->programs = count;
	mutex_unlock(&table->lock);
}

bool run_table_has_programs(struct run_table *table)
{
	mutex_lock(&table->lock);
	const bool has = table->programs > 0;
	mutex_unlock(&table->lock);
	return has;
}

static void rest(struct run_command *command, uint64_t now_ms)
{
	command->rest_ms = backoff_next(command->rest_ms, RUN_REST_MS, RUN_REST_MAX_MS);
	command->rests_until_ms = now_ms + command->rest_ms;
}

void run_table_next_role(struct run_table *table, bool leads, uint64_t now_ms)
{
	mutex_lock(&table->lock);
	for (size_t i = 0; i < table->count; i++) {
		struct run_command *command = &table->commands[i];
		end_run(command, false, now_ms);
		if (leads)
			command->rests_until_ms = 0;
		else if (command->failures >= RUN_FAILURES_MAX)
			rest(command, now_ms);
		command->failures = 0;
		command->state = RUN_IDLE;
	}
	table->programs = 0;
	table->grace_until_ms = 0;
	table->missing = (struct reterr){};
	mutex_unlock(&table->lock);
}

/* ---- Placement ------------------------------------------------------------------------------- */

static const char *shown(const char *name)
{
	return *name ? name : "the command";
}

void run_table_offer(struct run_table *table, uint64_t now_ms, char ret[static RUN_OFFER_SIZE])
{
	*ret = '\0';
	mutex_lock(&table->lock);
	for (size_t i = 0; i < table->count; i++)
		if (is_served(&table->commands[i], now_ms))
			ret = stpcpy(stpcpy(ret, table->commands[i].name), "\n");
	mutex_unlock(&table->lock);
}

static bool take_name(const char **names, char ret[static RUN_NAME_SIZE])
{
	const char *end = strchr(*names, '\n');

	if (!end || end - *names >= RUN_NAME_SIZE)
		return false;
	*(char *)mempcpy(ret, *names, (size_t)(end - *names)) = '\0';
	*names = end + 1;
	return run_name_is_plain(ret);
}

/* A failing command gets its chance while it runs. A killed supervisor cannot report that it does not. */
static bool is_kept(const struct run_table *table, const struct run_command *command,
		    uint64_t now_ms)
{
	return is_heard(command, now_ms) && command->state != RUN_FINISHED &&
	       ((command->state == RUN_RUNNING && table->programs > 0) ||
		!is_failing(command, now_ms));
}

/* Rule 2. MISSING is set if OFFER has a command whose supervisor is absent here. */
static bool is_better(struct run_table *table, const struct run_offer *offer, uint64_t now_ms,
		      struct reterr *missing)
{
	char name[RUN_NAME_SIZE];
	unsigned kept = 0;
	bool gains = false;

	for (const char *names = offer->names; take_name(&names, name);) {
		const struct run_command *command = find(table, name);
		if (command && command->state == RUN_FINISHED)
			continue;
		if (!command || !is_heard(command, now_ms)) {
			(void)reterr_set(missing, -ESRCH,
					 "%s has a supervisor on member %u, and none here",
					 shown(name), offer->node);
			gains |= table->missing.code != 0;
		} else if (is_kept(table, command, now_ms)) {
			kept++;
		} else {
			gains = true;
		}
	}
	for (size_t i = 0; i < table->count; i++)
		kept -= is_kept(table, &table->commands[i], now_ms);
	return gains && kept == 0;
}

/* Rule 4. It also covers a supervisor whose reports wait behind other requests. */
static bool has_unreported_program(const struct run_table *table, uint64_t now_ms)
{
	unsigned reported = 0;

	for (size_t i = 0; i < table->count; i++)
		reported += table->commands[i].state == RUN_RUNNING &&
			    is_heard(&table->commands[i], now_ms);
	return table->programs > reported;
}

unsigned run_table_place(struct run_table *table, const struct run_offer *offers, size_t count,
			 uint64_t now_ms)
{
	struct reterr missing = {};
	unsigned better = 0;

	mutex_lock(&table->lock);
	for (size_t i = 0; i < count && !has_unreported_program(table, now_ms); i++)
		better |= (unsigned)is_better(table, &offers[i], now_ms, &missing) << i;
	if (missing.code == 0)
		table->grace_until_ms = 0;
	else if (table->grace_until_ms == 0)
		table->grace_until_ms = now_ms + RUN_GRACE_MS;
	if (now_ms >= table->grace_until_ms)
		table->missing = missing;
	mutex_unlock(&table->lock);
	return better;
}

void run_table_problems(struct run_table *table, uint64_t now_ms, struct reterr *ret_failing,
			struct reterr *ret_missing)
{
	*ret_failing = (struct reterr){};
	mutex_lock(&table->lock);
	for (size_t i = 0; i < table->count; i++) {
		const struct run_command *command = &table->commands[i];
		if (!is_heard(command, now_ms) || !is_failing(command, now_ms))
			continue;
		if (command->failures > 0)
			(void)reterr_set(ret_failing, -ECHILD, "%s has failed %u times in a row",
					 shown(command->name), command->failures);
		else
			(void)reterr_set(ret_failing, -ECHILD,
					 "%s kept failing while this member was the leader",
					 shown(command->name));
	}
	*ret_missing = table->missing;
	mutex_unlock(&table->lock);
}
