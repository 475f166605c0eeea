/* The state behind engine/retention.h. Surveys are numbered from 1. */
#ifndef PROTOFS_ENGINE_REMOTE_SURVEY_H
#define PROTOFS_ENGINE_REMOTE_SURVEY_H

#include <stdatomic.h>

struct engine;
struct part;

struct surveys {
	atomic_bool required;
	atomic_ullong begun, ended;
	atomic_ullong due_ms; /* when eviction stops waiting for the next one; 0: it has not asked */
	atomic_bool overdue;
	atomic_ullong retained;
};

/* Eviction is about to list parts. No lock held. */
void survey_request(struct engine *e);
/* Whether PART is spared, or must wait for a survey. */
bool survey_keeps(const struct engine *e, const struct part *part);

#endif
