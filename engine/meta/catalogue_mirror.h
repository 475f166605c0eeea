/*
 * The catalogue's second copy. A record is written there after it is acknowledged, without a flush,
 * and a failure only makes the mirror BROKEN. So the mirror may lag, as it does after an earlier
 * version has used the store, but each of its records was durable in the catalogue.
 */
#ifndef PROTOFS_ENGINE_META_CATALOGUE_MIRROR_H
#define PROTOFS_ENGINE_META_CATALOGUE_MIRROR_H

#include "engine/meta/catalogue_format.h"
#include "engine/meta/log_file.h"

struct log_file catalogue_mirror_of(struct disk *disk, bool read_only);

/*
 * Opens MIRROR, which becomes READY if it is flawless. RET->file is nullptr if it is missing or
 * corrupt. -ENOMEM.
 */
[[nodiscard]] int catalogue_mirror_open(struct log_file *mirror, const struct uuid *store,
					struct catalogue_mirror *ret);
void catalogue_mirror_append(struct log_file *mirror, struct slice records);
void catalogue_mirror_flush(struct log_file *mirror);
/* Durably gives it the contents of a new catalogue, or else removes it. */
void catalogue_mirror_replace(struct log_file *mirror, struct slice contents);

#endif
