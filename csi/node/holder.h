/*
 * The host name that a daemon writes into the bucket. It tells other nodes who holds the volume:
 *
 *     NODE/CLUSTER/POD/DURABILITY        worker-1/5d1c02aa/9f3e77b0/l
 *
 * CLUSTER and POD are the starts of UIDs, or "-" if unknown. DURABILITY is c or l. A long node name
 * is cut, and ends with '~' and its hash. Other versions of the driver read this format.
 */
#ifndef PROTOFS_CSI_NODE_HOLDER_H
#define PROTOFS_CSI_NODE_HOLDER_H

constexpr int HOLDER_TEXT_SIZE = 64;
constexpr int HOLDER_NODE_LENGTH = 43;
constexpr int HOLDER_UID_LENGTH = 8;

struct holder {
	char node[HOLDER_NODE_LENGTH + 1];
	char cluster[HOLDER_UID_LENGTH + 1], pod[HOLDER_UID_LENGTH + 1]; /* "" if unknown */
	bool lossless;                                                   /* durability=cloud */
};

struct holder holder_of(const char *node, const char *cluster_uid, const char *pod_uid,
			bool lossless);
void holder_format(const struct holder *holder, char text[static HOLDER_TEXT_SIZE]);
/* -EINVAL: the host is not a driver. */
[[nodiscard]] int holder_parse(const char *text, struct holder *ret);

bool holder_is_on(const struct holder *holder, const char *node);
/* The node's name, or "" if it was cut. */
const char *holder_node_name(const struct holder *holder);

#endif
