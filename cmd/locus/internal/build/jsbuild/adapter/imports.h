/* The host's functions, from docs/reference/abi.md. The C SDK's header is of no use here, because it also defines exports. */
#pragma once
#include <stdint.h>

enum { ABSENT = -1, FAILED = -2, CODE_CRASHED = -1, CODE_BAD_ARGUMENT = -2, CODEC_JSON = 1 };

#define IMPORT(name) __attribute__((import_module("locus"), import_name(#name))) locus_##name
#define IN const void *, uint32_t
#define OUT void *, uint32_t
int64_t IMPORT(get)(IN, OUT);
int64_t IMPORT(get_many)(IN, OUT);
int32_t IMPORT(scan_open)(IN, IN);
int64_t IMPORT(scan_next)(int32_t scan, OUT);
void IMPORT(scan_close)(int32_t scan);
int32_t IMPORT(put)(IN, IN, int64_t ttl);
int32_t IMPORT(delete)(IN);
int32_t IMPORT(send)(IN, IN, IN, int32_t codec, IN);
int32_t IMPORT(emit)(IN);
int64_t IMPORT(key)(OUT);
int64_t IMPORT(timestamp)(void);
void IMPORT(call_id)(void *);
void IMPORT(random)(OUT);
void IMPORT(error)(int64_t code, IN);
void IMPORT(log)(IN);
int64_t IMPORT(tx_get)(IN, IN, int32_t flags, OUT);
int64_t IMPORT(tx_get_many)(IN, OUT);
int32_t IMPORT(tx_scan_open)(IN, IN, IN, int32_t limit, int32_t flags);
int32_t IMPORT(tx_write)(IN, IN, IN, int64_t ttl, int64_t expires, int32_t flags);
int32_t IMPORT(tx_add)(IN, IN, int64_t n);
int32_t IMPORT(tx_delete)(IN, IN);
int64_t IMPORT(tx_expiry)(IN, IN);
int32_t IMPORT(tx_send)(IN, IN, IN, int32_t codec, IN);
int64_t IMPORT(tx_do)(IN, OUT);
int64_t IMPORT(caller)(OUT);
