/* The wording of each remedy, by role. */
#include "base/model/remedy.h"
#include "base/attr.h"

#include <ctype.h>
#include <string.h>

#define ATTACH_BUCKET "`protofs fsck --cloud --repair --attach-bucket STORE`"
#define ATTACH_MOUNTED "`echo 1 > MOUNTPOINT/.protofs/.ctl/attach-bucket`"
#define REPAIR_BUCKET "run `protofs fsck --cloud --repair STORE`"
#define ON_LAST_OWNER " on the last machine that had the filesystem mounted"
#define NEW_BUCKET "a new, empty bucket (`cloud =` in cloud.conf)"
#define ROLL_FORWARD "Restore it, run `protofs fsck --cloud --repair`, or upload to " NEW_BUCKET
#define REPLACE_CLONE "To accept the bucket as it is, rename the store and mount the URL again"

/* A role without a row gets the owner's. No text is longer than RETERR_ADVICE_MAX. */
static const struct {
	enum remedy remedy;
	enum remedy_role role;
	const char *text;
} wordings[] = {
	{REMEDY_CHECK_STORE, REMEDY_OWNER, "run `protofs fsck`"},
	{REMEDY_REPAIR_STORE, REMEDY_OWNER, "run `protofs fsck --repair STORE`"},
	{REMEDY_LIST_LOSS, REMEDY_OWNER, "`protofs fsck --allow-data-loss` names them"},
	{REMEDY_CHECK_BUCKET, REMEDY_OWNER,
	 "unmount the store, and run `protofs fsck --cloud` to list what is missing or differs"},
	{REMEDY_CHECK_BUCKET, REMEDY_MEMBER, "run `protofs fsck --cloud` on the leader"},
	{REMEDY_REPAIR_BUCKET, REMEDY_OWNER, REPAIR_BUCKET},
	{REMEDY_REPAIR_BUCKET, REMEDY_RELEASED, REPAIR_BUCKET ON_LAST_OWNER},
	{REMEDY_REPAIR_IF_LASTING, REMEDY_OWNER, "If that persists, " REPAIR_BUCKET},
	{REMEDY_REPAIR_KEY, REMEDY_OWNER,
	 "the owner's next upload, or `protofs fsck --cloud --repair`, repairs that"},
	{REMEDY_UPLOAD_AGAIN, REMEDY_OWNER, "`protofs fsck --cloud --repair` uploads it again"},
	{REMEDY_UPLOAD_AGAIN_DEEP, REMEDY_OWNER,
	 "`protofs fsck --cloud --repair --deep` uploads it again"},
	{REMEDY_FIND_COPY, REMEDY_OWNER,
	 "Unmount, and run `protofs fsck --cloud --deep --repair --from BACKUP STORE`. "
	 "Without a copy, run `protofs fsck --cloud --deep --repair --allow-data-loss`"},
	{REMEDY_SALVAGE, REMEDY_OWNER,
	 "run `protofs fsck --cloud --repair` on the store that wrote to the bucket last. If it "
	 "is gone, `protofs clone URL NEW --take-over --allow-data-loss` recovers the rest, as "
	 "does `protofs restore URL NEW --allow-data-loss`"},
	{REMEDY_IDENTIFY, REMEDY_OWNER, "If it is this store's, run " ATTACH_BUCKET},
	{REMEDY_REFILL, REMEDY_OWNER,
	 "Correct the endpoint, the region or the profile, or restore its contents, and the upload "
	 "resumes. To upload everything again instead, run " ATTACH_MOUNTED
	 ", or without a mount " ATTACH_BUCKET},
	{REMEDY_REFILL, REMEDY_RELEASED,
	 "To upload everything again, run " ATTACH_BUCKET ON_LAST_OWNER},
	{REMEDY_REFILL, REMEDY_CLONE,
	 "A clone cannot refill it: `protofs backup STORE DIR` and `protofs restore DIR NEW` "
	 "recover its local data. To start anew, delete the store"},
	{REMEDY_REFILL, REMEDY_MEMBER,
	 "check that all members use the same bucket and can reach it. If it is new, or to upload "
	 "everything again, run " ATTACH_MOUNTED},
	{REMEDY_ROLL_FORWARD, REMEDY_OWNER, ROLL_FORWARD},
	{REMEDY_ROLL_FORWARD, REMEDY_RELEASED,
	 ROLL_FORWARD ". If its journal was damaged, the store cannot upload: save it with "
		      "`protofs backup`, and restore that"},
	{REMEDY_ROLL_FORWARD, REMEDY_CLONE,
	 "This store may have files that it lacks: `protofs export STORE --to DIR` saves them. " REPLACE_CLONE},
	{REMEDY_COMPARE, REMEDY_OWNER,
	 "This store is read-only, and may have files that the bucket lacks. Compare it with a new "
	 "clone (`protofs clone URL NEW`), or upload it to " NEW_BUCKET},
	{REMEDY_COMPARE, REMEDY_RELEASED, REPLACE_CLONE},
	{REMEDY_COMPARE, REMEDY_CLONE, REPLACE_CLONE},
	/* take_over does not work twice, or two stores could alternate forever. */
	{REMEDY_TAKE_BACK, REMEDY_OWNER,
	 "This store has stopped uploading and is read-only. For a replica, mount a new clone with "
	 "follow. To write here again: `protofs mount URL MNT -o take_back`, with --store DIR if "
	 "you named the store"},
	{REMEDY_TAKE_BACK, REMEDY_CLAIMANT,
	 "This store has stopped uploading and is read-only. To write here again, unmount it and "
	 "mount the filesystem anew. That waits for the other machine, and sets unsent changes aside"},
	{REMEDY_TAKE_BACK, REMEDY_MEMBER,
	 "This cluster has stopped uploading and is read-only. If the other owner is no longer in "
	 "use, mount the leader once with take_back, or move all stores away and follow the advice "
	 "of `protofs cluster start`"},
};

const char *remedy_text(enum remedy remedy, enum remedy_role role)
{
	const char *text = "";

	for (size_t i = 0; i < ARRAY_SIZE(wordings); i++)
		if (wordings[i].remedy == remedy &&
		    (wordings[i].role == REMEDY_OWNER || wordings[i].role == role))
			text = wordings[i].text;
	return text;
}

static const char *separator_of(const char *text)
{
	return isupper((unsigned char)text[0]) ? ". " : "; ";
}

/* The length of the text of ERR without its remedy. */
static size_t cause_length(const struct reterr *err)
{
	const size_t length = strlen(err->text);

	for (size_t i = 0; i < ARRAY_SIZE(wordings); i++) {
		const char *text = wordings[i].text;
		const size_t added = strlen(separator_of(text)) + strlen(text);
		if (wordings[i].remedy == err->remedy && added <= length &&
		    strcmp(err->text + length - strlen(text), text) == 0)
			return length - added;
	}
	return length;
}

void remedy_set(struct reterr *err, enum remedy remedy, enum remedy_role role)
{
	const char *text = remedy_text(remedy, role);
	struct reterr worded;

	if (!err)
		return;
	(void)reterr_set(&worded, err->code, "%.*s%s%s", (int)cause_length(err), err->text,
			 separator_of(text), text);
	memcpy(err->text, worded.text, strlen(worded.text) + 1);
	err->remedy = remedy;
}

void remedy_adapt(struct reterr *err, enum remedy_role role)
{
	if (err && err->code != 0 && err->remedy != REMEDY_NONE)
		remedy_set(err, (enum remedy)err->remedy, role);
}
