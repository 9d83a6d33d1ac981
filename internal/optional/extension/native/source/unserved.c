#define _GNU_SOURCE
#if __SIZEOF_POINTER__ == 4 /* elsewhere, offsets have 64 bits anyway, and this would select symbols that only glibc has */
#define _FILE_OFFSET_BITS 64
#endif
#include "unserved.h"
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

/* MAX_NESTING is the greatest depth of a tenant's directory below --db-dir. It must match config.MaxNesting. */
enum { MAX_NESTING = 8 };

/* lock_offset returns the byte of a directory that stands for a file name or pattern. It must match lockOffset in
** dirlocks.go, whose hash is FNV-1a. */
static off_t lock_offset(const char *name) {
	unsigned long long hash = 14695981039346656037ULL;
	for (; *name; name++) hash = (hash ^ (unsigned char)*name) * 1099511628211ULL;
	return 1ULL << 61 | hash >> 3;
}

/* locked reports whether a node holds the lock for a name in the open directory. A longer lock is another program's. */
static int locked(int dir, const char *name) {
	struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = lock_offset(name), .l_len = 1};
	return fcntl(dir, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK && lock.l_len == 1;
}

/* inode_of returns an open directory's inode number, or 0. It avoids fstat, which glibc exports only since 2.33. */
static unsigned long long inode_of(int dir) {
	struct stat info;
#ifdef SYS_newfstatat
	return syscall(SYS_newfstatat, dir, ".", &info, 0) == 0 ? info.st_ino : 0;
#else
	return fstat(dir, &info) == 0 ? info.st_ino : 0;
#endif
}

/* recorded reports whether the open directory has a record for a name, which outlasts a killed node. It must match
** writeRecord in dirrecords.go. */
static int recorded(int dir, const char *name) {
	char attribute[NAME_MAX + 32], value[24], inode[24];
	snprintf(attribute, sizeof attribute, "user.lsnode.unserved.%s", name);
	ssize_t length = fgetxattr(dir, attribute, value, sizeof value);
	if (length <= 0) return 0;
	return snprintf(inode, sizeof inode, "%llu", inode_of(dir)) == length && memcmp(value, inode, length) == 0;
}

/* marked returns 1 if a directory has a mark for one of the names, whose list ends with NULL. The empty string is the root
** directory. Errors are as in unserved. */
static int marked(const char *path, const char *const *names) {
	int found = 0, dir = open(path[0] ? path : "/", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir < 0) return errno == EMFILE || errno == ENFILE || errno == ENOMEM ? -errno : 0;
	for (; *names && !found; names++) found = locked(dir, *names) || recorded(dir, *names);
	close(dir);
	return found;
}

/* is_tenant reports whether --db-dir covers a file with this name. It must match config.DatabaseFile. */
static int is_tenant(const char *name) {
	const char *extension = strrchr(name, '.');
	if (!extension || name[0] == '.') return 0;
	return strcmp(extension, ".db") == 0 || strcmp(extension, ".sqlite") == 0 || strcmp(extension, ".sqlite3") == 0;
}

/* cut removes the last element from a path and returns that element, or NULL if the path has no slash. */
static const char *cut(char *path) {
	char *slash = strrchr(path, '/');
	if (!slash) return NULL;
	*slash = 0;
	return slash + 1;
}

int unserved(const char *path, size_t length) {
	char dir[PATH_MAX];
	if (length >= sizeof dir) return 0;
	memcpy(dir, path, length);
	dir[length] = 0;
	const char *name = cut(dir);
	if (!name) return 0;
	if (!is_tenant(name)) return marked(dir, (const char *[]){name, NULL});
	int found = marked(dir, (const char *[]){name, "*", "**", NULL});
	for (int depth = 0; depth < MAX_NESTING && !found; depth++) {
		name = cut(dir);
		if (!name || name[0] == '.') break; /* the node does not search hidden directories */
		found = marked(dir, (const char *[]){"**", NULL});
	}
	return found;
}
