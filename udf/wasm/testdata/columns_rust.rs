//! A map function that emits each of its columns for each record, as text. columns_c.c does the same.
#![no_std]

use locus::{emit, Batch, Map, Output, Result};

locus::no_std!();
locus::manifest!(
    "function columns map raw\nreads r/\n\
     column key\ncolumn string s\ncolumn json a%2Eb\ncolumn i8 o.n\ncolumn bool b\ncolumn f64 o.n\n"
);
locus::map!(Texts);

struct Texts;

impl Map for Texts {
    fn begin(_function: u32, _arg: &[u8]) -> Result<Self> {
        Ok(Texts)
    }

    fn map(&mut self, batch: Batch) -> Result<()> {
        let columns = batch.columns();
        for row in 0..columns.rows() {
            for i in 0..6 {
                let (c, mut buf) = (columns.column(i), [0; 64]);
                let mut out = Output::new(&mut buf);
                let written = match i {
                    0..=2 => c.bytes(row).map(|s| out.push(s)),
                    3 => c.int(row).map(|n| out.integer(n)),
                    4 => c.bool(row).map(|b| out.integer(b as i64)),
                    _ => c.float(row).map(|f| out.integer((10.0 * f) as i64)),
                };
                written.unwrap_or_else(|| out.push(if c.is_mismatch(row) { b"!" } else { b"-" }))?;
                emit(out.bytes())?;
            }
        }
        Ok(())
    }
}
