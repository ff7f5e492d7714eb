// The guest of package appguest. Build it with:
//
//   clang --target=wasm32 -Os -nostdlib -fno-builtin -Wl,--no-entry,--strip-all -o guest.wasm guest.c

#define IMPORT(name) __attribute__((import_module("locus"), import_name(name)))
#define EXPORT(name) __attribute__((export_name(name)))

IMPORT("tx_do") long long tx_do(const char *op, int op_len, char *buf, int cap);
IMPORT("error") void fail(long long code, const char *msg, int msg_len);

enum { BUFFER = 1 << 17 };

// Package appguest overwrites this with the manifest and the script of each function. A zero byte ends each of them.
char texts[32768] = {[0 ... 32767] = '~'};
static char *volatile first_text = texts;
static char argument[BUFFER], op[2 * BUFFER], results[BUFFER];

static long long slice(const char *p, int n) { return (long long)(unsigned long)p << 32 | n; }

static int length(const char *s) {
  int n = 0;
  while (s[n]) n++;
  return n;
}

// after returns what follows the first occurrence of word in s, or the end of s.
static const char *after(const char *s, const char *word) {
  for (; *s; s++) {
    int n = 0;
    while (word[n] && s[n] == word[n]) n++;
    if (!word[n]) return s + n;
  }
  return s;
}

// next_op copies the next object of an array to op, and returns its length, or 0 at the end of the array.
static int next_op(const char **rest) {
  const char *s = *rest;
  while (*s && *s != '{' && *s != ']') s++;
  if (*s != '{') return 0;
  int n = 0, depth = 0, quoted = 0;
  do {
    char c = op[n++] = *s++;
    if (c == '\\') {
      op[n++] = *s++;
    } else if (c == '"') {
      quoted = !quoted;
    } else if (!quoted && c == '$') {
      n--;
      for (const char *a = argument; *a;) op[n++] = *a++;
    } else if (!quoted) {
      depth += (c == '{') - (c == '}');
    }
  } while (depth && *s);
  *rest = s;
  return n;
}

EXPORT("locus_abi_version") int abi_version(void) { return 1; }
EXPORT("locus_describe") long long describe(void) { return slice(first_text, length(first_text)); }
EXPORT("locus_alloc") char *alloc(int n) { return n < BUFFER ? argument : 0; }

EXPORT("locus_call") long long call(int function, char *unused, int len) {
  argument[len] = 0;
  const char *script = first_text;
  for (int i = 0; i <= function; i++) script += length(script) + 1;
  if (*script == '!') {
    fail(-100, argument, len);
    fail(script[1] - '0', script + 2, length(script + 2));
    return 0;
  }
  if (!*script) script = after(argument, "\"ops\"");
  int end = 0;
  results[end++] = '[';
  for (int n; (n = next_op(&script));) {
    if (end > 1) results[end++] = ',';
    int room = BUFFER - end - 2;
    long long size = tx_do(op, n, results + end, room);
    if (size < 0 || size > room) {
      fail(size, "", 0);
      return 0;
    }
    end += size;
  }
  results[end++] = ']';
  return slice(results, end);
}
