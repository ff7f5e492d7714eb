/* A map function that emits each of its columns for each record, as text. columns_rust.rs does the same. */
#include "../../guest/c/locus.h"

LOCUS_MANIFEST("function columns map raw\nreads r/\n"
               "column key\ncolumn string s\ncolumn json a%2Eb\ncolumn i8 o.n\ncolumn bool b\ncolumn f64 o.n\n")

LOCUS_EXPORT(locus_range_init)
void locus_range_init(uint32_t function, const unsigned char *arg, uint32_t len) { (void)function, (void)arg, (void)len; }

LOCUS_EXPORT(locus_map)
uint64_t locus_map(const unsigned char *batch, uint32_t len) {
    for (uint32_t row = 0; row < locus_rows(batch); row++) {
        for (uint32_t i = 0; i < 6; i++) {
            locus_column c = locus_column_at(batch, i);
            char digits[LOCUS_DIGITS];
            if (!locus_column_has(c, row)) {
                locus_emit(c.states[row] == 2 ? "!" : "-", 1);
            } else if (i < 3) {
                const unsigned char *s = locus_column_string(c, row, &len);
                locus_emit(s, len);
            } else {
                locus_emit(digits, locus_digits(digits, i < 5 ? locus_column_int(c, row) : (int64_t)(10 * locus_column_float(c, row))));
            }
        }
    }
    return 0;
}
