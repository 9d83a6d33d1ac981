/* A VFS that differs from SQLite's "unix" only in that temporary files cannot fill the disk. */
#include "connection.h"

enum { OK = 0, FULL = 13, CHECK_BYTES = 1 << 20 };

/* These are sqlite3_file, version 1 of sqlite3_io_methods, and version 3 of sqlite3_vfs. */
struct file { const struct methods *methods; };
struct methods {
	int version;
	int (*close)(struct file *);
	void *read;
	int (*write)(struct file *, const void *, int, int64_t);
	void *others[9];
};
struct vfs {
	int version, file_size, max_path;
	struct vfs *next;
	const char *name;
	void *data;
	int (*open)(struct vfs *, const char *, struct file *, int, int *);
	void *others[15];
};

/* A temporary file has this structure after the part that belongs to the underlying VFS. */
struct temporary {
	struct methods methods;
	const struct methods *underlying;
	int64_t allowed; /* the size up to which the file may grow before the next check */
};

static struct vfs *unix_vfs, limited_vfs;

int growTemp(int64_t bytes); /* tempfile.go */

static int write_temporary(struct file *f, const void *bytes, int n, int64_t offset) {
	struct temporary *t = (struct temporary *)f->methods;
	if (offset + n > t->allowed) {
		if (!growTemp(offset + n + CHECK_BYTES - t->allowed)) return FULL;
		t->allowed = offset + n + CHECK_BYTES;
	}
	return t->underlying->write(f, bytes, n, offset);
}

static int close_temporary(struct file *f) {
	struct temporary *t = (struct temporary *)f->methods;
	growTemp(-t->allowed);
	return t->underlying->close(f);
}

static int open_file(struct vfs *v, const char *name, struct file *f, int flags, int *out_flags) {
	int rc = unix_vfs->open(unix_vfs, name, f, flags, out_flags);
	if (rc != OK || name) return rc; /* Temporary files have no name. */
	struct temporary *t = (struct temporary *)((char *)f + unix_vfs->file_size);
	*t = (struct temporary){*f->methods, f->methods, 0};
	t->methods.version = 1; /* With later versions, a sort allocates and maps the file without writing it. */
	t->methods.close = close_temporary;
	t->methods.write = write_temporary;
	f->methods = &t->methods;
	return OK;
}

/* register_vfs makes the VFS available as VFS_NAME. Call it once. If it fails, so does opening a connection. */
void register_vfs(void) {
	if (!(unix_vfs = sqlite3_vfs_find("unix"))) return;
	limited_vfs = *unix_vfs;
	limited_vfs.version = 3;
	limited_vfs.file_size += sizeof(struct temporary);
	limited_vfs.name = VFS_NAME;
	limited_vfs.open = open_file;
	sqlite3_vfs_register(&limited_vfs, 0);
}
