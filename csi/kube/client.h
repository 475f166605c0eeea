/* Requests to the Kubernetes API, as a pod's service account. Thread-safe. */
#ifndef PROTOFS_CSI_KUBE_CLIENT_H
#define PROTOFS_CSI_KUBE_CLIENT_H

#include "base/reterr.h"
#include "process/json_reader.h"

constexpr int KUBE_PATH_SIZE = 1024;

struct kube;

/*
 * ACCOUNT is the directory with `token` and `ca.crt`. *RET is nullptr outside a cluster, where
 * $KUBERNETES_SERVICE_HOST is unset. Call it before starting threads.
 */
[[nodiscard]] int kube_open(const char *account, struct kube **ret, struct reterr *err);
void kube_close(struct kube *kube);

struct kube_request {
	const char *method;        /* nullptr: GET */
	const char *api;           /* nullptr: "api/v1" */
	char path[KUBE_PATH_SIZE]; /* below API */
	struct slice body;
	const char *selector; /* lists: a field selector, or nullptr */
	bool metadata_only;   /* lists */
};

/*
 * RET may be nullptr. -ENOENT: the API server says that the object does not exist; -ESTALE: a
 * precondition has failed; -EEXIST: the name is taken. No other failure has these codes.
 */
[[nodiscard]] int kube_call(const struct kube *kube, const struct kube_request *request,
			    yajl_val *ret, struct reterr *err);

typedef bool kube_match_fn(void *arg, yajl_val item);

/* Pages through a list. 1: MATCH has accepted an item; 0: the complete list has no such item. */
[[nodiscard]] int kube_search(const struct kube *kube, const struct kube_request *request,
			      kube_match_fn *match, void *arg, struct reterr *err);

#endif
