/* A member's side of a CA rotation. Each single write leaves files with which it can restart. */
#include "cluster/admin/rotation.h"

#include <errno.h>
#include <string.h>

#include "base/lock.h"
#include "cluster/admin/control_message.h"
#include "cluster/admin/membership.h"

/* Serializes the steps. */
static struct mutex lock = MUTEX_INITIALIZER("cluster.rotation");

/* ---- Encoding --------------------------------------------------------------------------------- */

int rotation_write_step(const struct rotation_step *step, struct buf *out)
{
	const struct slice parts[] = {step->ca, step->certificate, step->ca_key};
	uint8_t size[4];
	int r = 0;

	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(parts); i++) {
		store_le32(size, (uint32_t)parts[i].size);
		r = buf_append(out, size, sizeof(size));
		if (r == 0)
			r = buf_append(out, parts[i].data, parts[i].size);
	}
	return r;
}

static int read_step(struct slice in, struct rotation_step *ret, struct reterr *err)
{
	struct slice *const parts[] = {&ret->ca, &ret->certificate, &ret->ca_key};
	uint32_t size;

	for (size_t i = 0; i < ARRAY_SIZE(parts); i++)
		if (slice_take_le32(&in, &size) < 0 || size > CA_PEM_MAX ||
		    slice_take(&in, size, parts[i]) < 0)
			return reterr_set(err, -EBADMSG, "malformed request");
	return 0;
}

/* ---- The steps; under LOCK -------------------------------------------------------------------- */

static bool ends_with(const struct buf *text, struct slice end)
{
	return end.size > 0 && text->size >= end.size &&
	       memcmp(text->data + text->size - end.size, end.data, end.size) == 0;
}

/* -ESTALE unless CA is the last in the file NAME. */
static int check_latest(const struct identity *identity, const char *name, struct slice ca,
			struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {};

	int r = identity_read_file(identity, name, &text, err);
	if (r == -ENOENT || (r == 0 && !ends_with(&text, ca)))
		return reterr_set(err, -ESTALE, "another rotation has superseded this one");
	return r;
}

/* RET gets the list of retired CAs after a change to CA. */
static int list_retired(const struct identity *identity, struct slice ca, struct buf *ret,
			struct reterr *err)
{
	uint8_t fingerprint[CA_FINGERPRINT_SIZE];

	int r = ca_fingerprint(ca, fingerprint, err);
	return r < 0 ? r : membership_retire(identity, fingerprint, ret, err);
}

/* RET gets a signing request. */
static int trust(const struct identity *identity, struct slice ca, struct buf *ret,
		 struct reterr *err)
{
	CLEANUP(buf_done) struct buf retired = {};
	CLEANUP(buf_done) struct buf trusted = {};
	CLEANUP(ca_secret_done) struct buf key = {};
	const char *current = identity_has_file(identity, TRUSTED_FILE) ? TRUSTED_FILE : "ca.pem";

	int r = list_retired(identity, ca, &retired, err);
	if (r == 0)
		r = identity_read_file(identity, current, &trusted, err);
	if (r == 0 && !ends_with(&trusted, ca) && buf_append(&trusted, ca.data, ca.size) < 0)
		r = reterr_set(err, -EFBIG,
			       "too many rotations were interrupted: use `protofs cluster renew`");
	if (r == 0)
		r = ca_request(&key, ret, err);
	if (r == 0)
		r = identity_write_file(identity, TRUSTED_FILE, buf_slice(&trusted), err);
	return r < 0 ? r : identity_write_file(identity, NEXT_KEY_FILE, buf_slice(&key), err);
}

/* The first write replaces both at once, because a key in node.pem takes precedence. */
static int replace_key(const struct identity *identity, struct slice certificate, struct slice key,
		       struct reterr *err)
{
	CLEANUP(ca_secret_done) struct buf both = {.max = certificate.size + key.size};

	if (buf_append(&both, certificate.data, certificate.size) < 0 ||
	    buf_append(&both, key.data, key.size) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	int r = identity_write_file(identity, "node.pem", buf_slice(&both), err);
	if (r == 0)
		r = identity_write_file(identity, "node.key", key, err);
	return r < 0 ? r : identity_write_file(identity, "node.pem", certificate, err);
}

static int issue(const struct identity *identity, const struct rotation_step *step,
		 struct reterr *err)
{
	CLEANUP(buf_done) struct buf retired = {};
	CLEANUP(ca_secret_done) struct buf key = {};

	int r = check_latest(identity, TRUSTED_FILE, step->ca, err);
	if (r == 0)
		r = identity_read_file(identity, NEXT_KEY_FILE, &key, err);
	if (r == 0)
		r = ca_check_member(step->ca, step->certificate, buf_slice(&key),
				    &identity->cluster, identity->node, err);
	if (r == 0)
		r = list_retired(identity, step->ca, &retired, err);
	if (r == 0)
		r = replace_key(identity, step->certificate, buf_slice(&key), err);
	if (r == 0)
		r = identity_write_file(identity, RETIRED_FILE, buf_slice(&retired), err);
	if (r == 0)
		r = step->ca_key.size > 0
			    ? identity_write_file(identity, "ca.key", step->ca_key, err)
			    : identity_remove_file(identity, "ca.key", err);
	if (r == 0)
		r = identity_write_file(identity, "ca.pem", step->ca, err);
	return r < 0 ? r : identity_remove_file(identity, NEXT_KEY_FILE, err);
}

static int retire(struct cluster *cluster, const struct identity *identity, const struct link *link,
		  struct slice ca, struct reterr *err)
{
	int r = check_latest(identity, TRUSTED_FILE, ca, err);
	if (r == 0)
		r = check_latest(identity, "ca.pem", ca, err);
	if (r == 0) /* no token can be redeemed while trusted.pem exists */
		r = join_token_revoke_all(identity, err);
	if (r == 0)
		r = identity_remove_file(identity, TRUSTED_FILE, err);
	if (r < 0)
		return r;
	cluster_disconnect_peers(cluster, link);
	return 0;
}

bool rotation_serve(struct cluster *cluster, const struct identity *identity, struct link *link,
		    uint8_t type, struct slice payload)
{
	CLEANUP(buf_done) struct buf answer = {};
	struct control_request request;
	struct rotation_step step = {};
	struct reterr err = {};

	if (type < CONTROL_TRUST || type > CONTROL_RETIRE)
		return false;
	int r = control_authorize(cluster, link, type, payload, &request, &err);
	if (r == 0)
		r = read_step(request.payload, &step, &err);
	mutex_lock(&lock);
	if (r == 0 && type == CONTROL_TRUST)
		r = trust(identity, step.ca, &answer, &err);
	else if (r == 0 && type == CONTROL_ISSUE)
		r = issue(identity, &step, &err);
	else if (r == 0)
		r = retire(cluster, identity, link, step.ca, &err);
	mutex_unlock(&lock);
	answer.max = CONTROL_SIZE_MAX;
	control_reply(cluster, link, r, &err, &answer);
	return true;
}
