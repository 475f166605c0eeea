/* Formats and parses a holder's name. */
#include "csi/node/holder.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hash.h"

constexpr int HASH_DIGITS = 16;

struct holder holder_of(const char *node, const char *cluster_uid, const char *pod_uid,
			bool lossless)
{
	struct holder holder = {.lossless = lossless};
	const size_t length = strlen(node);

	if (length <= HOLDER_NODE_LENGTH)
		memcpy(holder.node, node, length + 1);
	else
		(void)snprintf(holder.node, sizeof(holder.node), "%.*s~%0*" PRIx64,
			       HOLDER_NODE_LENGTH - HASH_DIGITS - 1, node, HASH_DIGITS,
			       hash64_of(node, length));
	memcpy(holder.cluster, cluster_uid, strnlen(cluster_uid, HOLDER_UID_LENGTH));
	memcpy(holder.pod, pod_uid, strnlen(pod_uid, HOLDER_UID_LENGTH));
	return holder;
}

void holder_format(const struct holder *holder, char text[static HOLDER_TEXT_SIZE])
{
	(void)snprintf(text, HOLDER_TEXT_SIZE, "%s/%s/%s/%c", holder->node,
		       *holder->cluster ? holder->cluster : "-", *holder->pod ? holder->pod : "-",
		       holder->lossless ? 'c' : 'l');
}

/* FIELD is zeroed. */
static bool take_field(const char **text, char *field, size_t length_max)
{
	const size_t length = strspn(*text, "abcdefghijklmnopqrstuvwxyz0123456789-.~");

	if (length == 0 || length > length_max || (*text)[length] != '/')
		return false;
	if (**text != '-')
		memcpy(field, *text, length);
	*text += length + 1;
	return true;
}

int holder_parse(const char *text, struct holder *ret)
{
	struct holder holder = {};

	if (!take_field(&text, holder.node, HOLDER_NODE_LENGTH) ||
	    !take_field(&text, holder.cluster, HOLDER_UID_LENGTH) ||
	    !take_field(&text, holder.pod, HOLDER_UID_LENGTH))
		return -EINVAL;
	holder.lossless = strcmp(text, "c") == 0;
	if (!holder.lossless && strcmp(text, "l") != 0)
		return -EINVAL;
	*ret = holder;
	return 0;
}

bool holder_is_on(const struct holder *holder, const char *node)
{
	const struct holder other = holder_of(node, "", "", false);

	return strcmp(holder->node, other.node) == 0;
}

const char *holder_node_name(const struct holder *holder)
{
	return strchr(holder->node, '~') ? "" : holder->node;
}
