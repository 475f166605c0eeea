/* An intrusive list that owns the handles of open files. */
#include "fs/core/handle_list.h"

#include <errno.h>
#include <stdlib.h>

int handle_list_new(void (*free_link)(struct handle_link *link), struct handle_list **ret)
{
	struct handle_list *list = calloc(1, sizeof(*list));
	if (!list)
		return -ENOMEM;
	list->free = free_link;
	mutex_init(&list->lock, "fs.handle_list");
	*ret = list;
	return 0;
}

void handle_list_free(struct handle_list *list)
{
	if (!list)
		return;
	for (struct handle_link *link = list->first, *next; link; link = next) {
		next = link->next;
		list->free(link);
	}
	mutex_done(&list->lock);
	free(list);
}

void handle_list_add(struct handle_list *list, struct handle_link *link)
{
	mutex_lock(&list->lock);
	link->next = list->first;
	link->from = &list->first;
	if (link->next)
		link->next->from = &link->next;
	list->first = link;
	list->count++;
	mutex_unlock(&list->lock);
}

void handle_list_drop(struct handle_list *list, struct handle_link *link)
{
	mutex_lock(&list->lock);
	*link->from = link->next;
	if (link->next)
		link->next->from = link->from;
	list->count--;
	mutex_unlock(&list->lock);
	list->free(link);
}
