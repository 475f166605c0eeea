/* The leader's server for requests that followers forward on behalf of their clients. */
#ifndef PROTOFS_STORE_ADAPTERS_REQUESTS_H
#define PROTOFS_STORE_ADAPTERS_REQUESTS_H

#include <protofs/request.h>

struct engine;
struct fs_cloud;

struct store_requests {
	struct request_server server;
	struct engine *engine;
	const struct fs_cloud *cloud; /* nullptr: there is none */
};

/* ENGINE and CLOUD are borrowed for as long as RET is used. Nothing to release. */
void store_requests_init(struct store_requests *ret, struct engine *engine,
			 const struct fs_cloud *cloud);

#endif
