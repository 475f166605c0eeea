/* Sums traffic in a ring of time slots. The file has the u64 of all slots, and then their XXH3-64. */
#include "cloud/usage/traffic.h"

#include "base/buf.h"
#include "base/hash.h"
#include "base/io.h"
#include "base/le.h"

constexpr char TRAFFIC_FILE[] = "cloud.traffic";

constexpr int SLOT_SIZE = 8 + 8 * TRAFFIC_FIGURES;
constexpr int SUM_AT = SLOT_SIZE * (int)TRAFFIC_SLOTS;
constexpr int FILE_SIZE = SUM_AT + 8;

static void add(struct traffic_sum *sum, const struct traffic_sum *more)
{
	for (size_t i = 0; i < TRAFFIC_FIGURES; i++)
		sum->of[i] += more->of[i];
}

void traffic_add(struct traffic *traffic, uint64_t now_s, const struct traffic_sum *more)
{
	const uint64_t number = now_s / TRAFFIC_SLOT_S;
	struct traffic_slot *slot = &traffic->slots[number % TRAFFIC_SLOTS];

	if (slot->number != number)
		*slot = (struct traffic_slot){.number = number};
	add(&slot->sum, more);
}

struct traffic_sum traffic_of_day(const struct traffic *traffic, uint64_t now_s)
{
	const uint64_t number = now_s / TRAFFIC_SLOT_S;
	struct traffic_sum sum = {{}};

	for (size_t i = 0; i < TRAFFIC_SLOTS; i++)
		if (traffic->slots[i].number <= number &&
		    number - traffic->slots[i].number < TRAFFIC_SLOTS)
			add(&sum, &traffic->slots[i].sum);
	return sum;
}

void traffic_save(const struct traffic *traffic, const char *store)
{
	uint8_t file[FILE_SIZE];

	for (size_t i = 0; i < TRAFFIC_SLOTS; i++) {
		store_le64(file + i * SLOT_SIZE, traffic->slots[i].number);
		for (size_t j = 0; j < TRAFFIC_FIGURES; j++)
			store_le64(file + i * SLOT_SIZE + 8 + 8 * j, traffic->slots[i].sum.of[j]);
	}
	store_le64(file + SUM_AT, hash64_of(file, SUM_AT));
	(void)io_save(store, TRAFFIC_FILE, file, sizeof(file), nullptr);
}

void traffic_load(struct traffic *traffic, const char *store)
{
	CLEANUP(buf_done) struct buf file = {.max = 2 * (size_t)FILE_SIZE};

	if (io_load(store, TRAFFIC_FILE, &file, nullptr) < 0 || file.size != FILE_SIZE ||
	    load_le64(file.data + SUM_AT) != hash64_of(file.data, SUM_AT))
		return;
	for (size_t i = 0; i < TRAFFIC_SLOTS; i++) {
		traffic->slots[i].number = load_le64(file.data + i * SLOT_SIZE);
		for (size_t j = 0; j < TRAFFIC_FIGURES; j++)
			traffic->slots[i].sum.of[j] =
				load_le64(file.data + i * SLOT_SIZE + 8 + 8 * j);
	}
}
