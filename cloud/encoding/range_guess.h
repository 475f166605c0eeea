/*
 * Guesses where a range of the plaintext lies in a stored object, so that its chunks can be requested
 * beside the header that locates them. Pure.
 *
 * The guess is that the object compresses like the last one. That is exact for data that is not
 * compressed, and near for uniform data, such as a table or a log. A wrong guess costs a request but no
 * time. Every guess is scored, and requests follow them only while most are right.
 */
#ifndef PROTOFS_CLOUD_ENCODING_RANGE_GUESS_H
#define PROTOFS_CLOUD_ENCODING_RANGE_GUESS_H

#include "cloud/encoding/object.h"

/* Starts zeroed. */
struct range_guesser {
	size_t saved;   /* by compression, in an average chunk of the last object */
	unsigned doubt; /* rises with each wrong guess, and falls with each right one */
};

struct range_guess {
	size_t from, to; /* stored bytes */
	bool trusted;    /* they are worth a request */
};

/* False: the range is empty or too long for a guess. */
bool range_guess_make(const struct range_guesser *guesser, uint64_t offset, size_t size,
		      struct range_guess *ret);

/* Learns from the HEADER of an object, which has shown whether a guess was RIGHT. */
void range_guess_learn(struct range_guesser *guesser, const struct object_header *header,
		       bool right);

#endif
