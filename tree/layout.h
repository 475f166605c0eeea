/* What the layout of a mount means for its files. */
#ifndef PROTOFS_TREE_LAYOUT_H
#define PROTOFS_TREE_LAYOUT_H

#include "base/model/layout.h"

struct tree;

/* Reports then name the views as LAYOUT places them. Until this call, the store's UUID decides. */
void tree_set_layout(struct tree *tree, enum layout layout);
enum layout tree_layout(struct tree *tree);
/* -EEXIST the top directory has RET_NAME, which LAYOUT reserves. */
[[nodiscard]] int tree_check_layout(struct tree *tree, enum layout layout, const char **ret_name);

#endif
