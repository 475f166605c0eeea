/* atoms/in/: the staging directory in which written files become atoms. */
#ifndef PROTOFS_FS_ATOMS_IN_H
#define PROTOFS_FS_ATOMS_IN_H

/* A name with this prefix is never stored, so followers accept it. `protofs put` uses one. */
#define ATOMS_IN_TRANSIENT ".protofs-"

#endif
