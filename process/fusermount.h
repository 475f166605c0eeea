/* fusermount3, the setuid program through which libfuse mounts for users other than root. */
#ifndef PROTOFS_PROCESS_FUSERMOUNT_H
#define PROTOFS_PROCESS_FUSERMOUNT_H

#include "base/reterr.h"

/*
 * Diagnoses a failed mount. -EPERM, with cause and remedy in ERR, if this process needs
 * fusermount3 and the program cannot gain root privileges; otherwise 0.
 */
[[nodiscard]] int fusermount_diagnose(struct reterr *err);
/* Diagnoses a failed unmount. -EPERM, with cause and remedy in ERR, or 0 if no cause is known. */
[[nodiscard]] int fusermount_diagnose_unmount(struct reterr *err);

/* A sentence to append to the error of a mount that AppArmor may have denied; otherwise "". */
const char *fusermount_confinement(void);

#endif
