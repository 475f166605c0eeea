/*
 * The number of the stored format. The superblock, the manifests, the backups and the point files
 * carry it, and a program refuses a higher one than its own. store/upgrade/ raises it.
 * docs/internals/recipes.md says how to change the format.
 */
#ifndef PROTOFS_BASE_MODEL_FORMAT_H
#define PROTOFS_BASE_MODEL_FORMAT_H

#include <stdint.h>

constexpr uint32_t FORMAT_CURRENT = 9;
/*
 * That of the previous release. A cluster writes it until its last member is upgraded. Earlier formats
 * are read as this one.
 */
constexpr uint32_t FORMAT_PREVIOUS = 8;

/* Ends the refusal of a newer format. Takes its number, and FORMAT_CURRENT. */
#define FORMAT_UNSUPPORTED "format %u, but this version reads formats up to %u: use a newer protofs"

#endif
