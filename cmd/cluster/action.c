/* Argument handling for the actions of `protofs cluster`. */
#include "cmd/cluster/action.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "store/store.h"

constexpr char BLANKS[] = " \t\r\n";

void cluster_hide_token(char *arg, char ret[static CLUSTER_TOKEN_SIZE])
{
	(void)snprintf(ret, CLUSTER_TOKEN_SIZE, "%s", arg);
	if (strcmp(arg, "-") != 0)
		memset(arg, 'x', strlen(arg));
}

int cluster_take_token(char token_text[static CLUSTER_TOKEN_SIZE], struct join_token *ret,
		       struct reterr *err)
{
	if (strcmp(token_text, "-") == 0) {
		do {
			if (!fgets(token_text, CLUSTER_TOKEN_SIZE, stdin))
				return reterr_set(err, -EINVAL, "standard input has no join token");
		} while (token_text[strspn(token_text, BLANKS)] == '\0');
	}
	token_text += strspn(token_text, BLANKS);
	token_text[strcspn(token_text, BLANKS)] = '\0';
	return join_token_parse(token_text, ret, err);
}

int cluster_member_of(const char *where, struct identity *ret, struct reterr *err)
{
	char *store;

	int r = locate_store(where, &store, err);
	if (r == -EINVAL && !locate_is_url(where))
		return reterr_set(err, r, "a mem: store cannot be a member of a cluster");
	if (r < 0)
		return r;
	r = identity_read(store, ret, err);
	if (r == -ENOENT)
		(void)reterr_set(err, r,
				 "it is not a member of a cluster: use `protofs cluster create` or "
				 "`protofs cluster join`");
	free(store);
	return r;
}

int cluster_lock_member(const char *where, struct identity *ret_identity, struct location *ret_at,
			struct store *ret, struct reterr *err)
{
	int r = cluster_member_of(where, ret_identity, err);
	if (r == 0)
		r = locate(where, ret_at, err);
	if (r == 0)
		r = store_begin(ret_at->store, nullptr, STORE_FOR_LOCK, err, ret);
	if (r == -EBUSY)
		(void)reterr_set(err, r, "it is in use: unmount it first");
	return r;
}
