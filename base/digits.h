/* Deprecated. Installed for programs that include it; the library never exported its functions. */
#ifndef PROTOFS_BASE_DIGITS_H
#define PROTOFS_BASE_DIGITS_H

#include <stdint.h>

#include "base/attr.h"

#endif
