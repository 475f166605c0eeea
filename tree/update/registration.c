/*
 * Registrations, and what the leader remembers of their slots (update.h).
 *
 * A member's item holds its last registration even after that has ended, so that the next one is
 * higher. A slot's updates are therefore ordered by registration, and then by sequence number.
 */
#include "tree/update/registration.h"

#include <errno.h>
#include <stdlib.h>

#include "base/model/errors.h"
#include "base/thread/waiting.h"

constexpr int REGISTRATION_SIZE = sizeof(uint64_t) + 1;

struct sender {
	struct sender *next;
	uint32_t node;
	struct slot {
		uint64_t registration, sequence; /* of its last update */
		bool is_running;
		struct outcome outcome; /* once that has run */
	} slots[UPDATE_SLOTS];
};

void senders_init(struct senders *senders)
{
	mutex_init(&senders->sticky_lock, "tree.sticky");
	mutex_init(&senders->lock, "tree.senders");
	pthread_cond_init(&senders->finished, nullptr);
}

void senders_done(struct senders *senders)
{
	for (struct sender *sender = senders->first, *next; sender; sender = next) {
		next = sender->next;
		free(sender);
	}
	pthread_cond_destroy(&senders->finished);
	mutex_done(&senders->lock);
	mutex_done(&senders->sticky_lock);
}

/* ---- Slots ----------------------------------------------------------------------------------- */

static struct sender *find_sender(struct senders *senders, uint32_t node)
{
	struct sender *sender = senders->first;

	mutex_assert_held(&senders->lock);
	while (sender && sender->node != node)
		sender = sender->next;
	return sender;
}

/* nullptr: out of memory. */
static struct slot *slot_of(struct senders *senders, const struct update *update)
{
	const uint32_t node = registration_node(update->registration);
	struct sender *sender = find_sender(senders, node);

	if (!sender && (sender = calloc(1, sizeof(*sender)))) {
		sender->node = node;
		sender->next = senders->first;
		senders->first = sender;
	}
	return sender ? &sender->slots[update->slot] : nullptr;
}

int update_compare(const struct update *update, uint64_t registration, uint64_t sequence)
{
	if (update->registration != registration)
		return update->registration < registration ? -1 : 1;
	return update->sequence < sequence ? -1 : update->sequence > sequence;
}

int slot_begin(struct senders *senders, const struct update *update, struct outcome *ret)
{
	mutex_lock(&senders->lock);
	struct slot *slot = slot_of(senders, update);
	if (!slot) {
		mutex_unlock(&senders->lock);
		return -ENOMEM;
	}
	while (slot->is_running)
		cond_wait(&senders->finished, &senders->lock);
	const int order = update_compare(update, slot->registration, slot->sequence);
	if (order > 0)
		*slot = (struct slot){update->registration, update->sequence, .is_running = true};
	if (order == 0)
		*ret = slot->outcome;
	mutex_unlock(&senders->lock);
	return order < 0 ? -EALREADY : order;
}

void slot_end(struct senders *senders, const struct update *update, struct outcome outcome)
{
	mutex_lock(&senders->lock);
	struct slot *slot = slot_of(senders, update);
	slot->outcome = outcome;
	slot->is_running = false;
	(void)pthread_cond_broadcast(&senders->finished);
	mutex_unlock(&senders->lock);
}

static bool is_running(struct senders *senders, uint64_t registration)
{
	bool any = false;

	mutex_lock(&senders->lock);
	const struct sender *sender = find_sender(senders, registration_node(registration));
	for (size_t i = 0; sender && i < UPDATE_SLOTS; i++)
		any |= sender->slots[i].is_running && sender->slots[i].registration == registration;
	mutex_unlock(&senders->lock);
	return any;
}

/* ---- Registrations --------------------------------------------------------------------------- */

struct registration {
	uint64_t id;
	bool is_live;
};

/* A member that has never registered has an ended registration with the number 0. */
[[nodiscard]] static int load(struct tree *tree, uint32_t node, struct registration *ret)
{
	struct item_copy item;

	*ret = (struct registration){.id = (uint64_t)node << 32};
	const int r = index_get(tree->index, key_of(ITEM_REGISTRATION, 0, node), &item);
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	if (item.value.size != REGISTRATION_SIZE)
		return -EBADMSG;
	*ret = (struct registration){load_le64(item.value.data), item.value.data[8] != 0};
	return 0;
}

/* It may use the reserve of a full disk, where a mount must still be able to remove files. */
[[nodiscard]] static int store(struct transaction *txn, struct registration registration)
{
	uint8_t value[REGISTRATION_SIZE];

	store_le64(value, registration.id);
	value[8] = registration.is_live;
	txn->releases = true;
	return txn_put(txn, key_of(ITEM_REGISTRATION, 0, registration_node(registration.id)), value,
		       sizeof(value));
}

int tree_check_registration(struct tree *tree, uint64_t registration)
{
	struct registration last;

	const int r = load(tree, registration_node(registration), &last);
	return r < 0 || (last.is_live && last.id == registration) ? r : -ERR_UNREGISTERED;
}

int registration_admit(struct tree *tree, uint64_t registration)
{
	/* A transaction that ends it may have seen no running slot. It holds this lock throughout. */
	waiting_lock(&tree->log->lock);
	mutex_unlock(&tree->log->lock);
	return tree_check_registration(tree, registration);
}

int registration_end(struct tree *tree, struct transaction *txn, uint64_t registration)
{
	const int r = tree_check_registration(tree, registration);

	if (r < 0)
		return r == -ERR_UNREGISTERED ? 0 : r;
	if (is_running(&tree->senders, registration))
		return -EBUSY;
	return store(txn, (struct registration){.id = registration});
}

struct ending {
	struct tree *tree;
	int result;
};

static bool end_if_live(void *arg, const struct item *item)
{
	struct ending *ending = arg;
	struct registration last;
	struct transaction txn;

	int r = load(ending->tree, (uint32_t)key_rest(item->key), &last);
	if (r == 0 && last.is_live && (r = txn_begin(ending->tree->log, &txn)) == 0)
		r = txn_end(&txn, registration_end(ending->tree, &txn, last.id));
	ending->result = r;
	return r == 0;
}

int tree_end_registrations(struct tree *tree)
{
	struct ending ending = {.tree = tree};

	const int r =
		index_each(tree->index, key_of(ITEM_REGISTRATION, 0, 0), end_if_live, &ending);
	return r < 0 ? r : ending.result;
}

int registration_renew(struct tree *tree, uint32_t node, uint64_t *ret)
{
	struct registration last;
	struct transaction txn;

	int r = txn_begin(tree->log, &txn);
	if (r < 0)
		return r;
	r = load(tree, node, &last);
	if (r == 0 && is_running(&tree->senders, last.id))
		r = -EBUSY;
	if (r == 0 && registration_node(last.id + 1) != node)
		r = -EOVERFLOW;
	if (r == 0)
		r = store(&txn, (struct registration){.id = last.id + 1, .is_live = true});
	r = txn_end(&txn, r);
	if (r == 0)
		*ret = last.id + 1;
	return r;
}
