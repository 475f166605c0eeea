/* Members are counted, not matched by address: one that joined with a token may spell its own differently. */
#include "cluster/admin/expected.h"

#include <errno.h>

int expected_check(const struct expected *expected, const char *address,
		   const struct cluster_status *status, struct reterr *err)
{
	if (expected->etcd && !status->etcd)
		return reterr_set(
			err, -EINVAL,
			"--etcd is given, but etcd is not the coordinator of this cluster. Switch to it with `protofs cluster coordinator MNT URLS`, or use only --peers");
	if (status->count >= expected->members)
		return 0;
	if (expected->peers && peer_list_find(expected->peers, address) < 0)
		return reterr_set(
			err, -EINVAL,
			"only %u of %u peers are members, and the others cannot find this one at %s. Stop it, and give it its address in --peers with `protofs cluster move`",
			status->count, expected->members, address);
	return reterr_set(
		err, -EAGAIN,
		"only %u of %u peers are members. Start the others and see their logs, or update %s",
		status->count, expected->members, expected->peers ? "--peers" : "--members");
}
