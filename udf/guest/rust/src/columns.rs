//! Column batches (docs/reference/abi.md).

use crate::Batch;

/// The fields that the host has extracted from JSON records, for a range or map function whose manifest has lines such
/// as `column i64 delay`.
///
/// ```ignore
/// let columns = batch.columns();
/// let delay = columns.column(0);
/// let sum: i64 = (0..columns.rows()).filter_map(|row| delay.int(row)).sum();
/// ```
#[derive(Clone, Copy)]
pub struct Columns<'a>(&'a [u8]);

impl<'a> Batch<'a> {
    /// The batch of a function that declares columns. Such a batch has no records to iterate over.
    #[inline]
    pub fn columns(self) -> Columns<'a> {
        Columns(self.0)
    }
}

impl<'a> Columns<'a> {
    /// The number of records.
    #[inline]
    pub fn rows(&self) -> usize {
        word(self.0, 0)
    }

    /// A column by its position among the function's columns, from 0. It panics if there is no such column.
    #[inline]
    pub fn column(&self, index: usize) -> Column<'a> {
        assert!(index < word(self.0, 1));
        let part = |n: usize| &self.0[word(self.0, 2 + 4 * index + n)..];
        Column { batch: self.0, states: &part(0)[..self.rows()], values: part(1), dictionary: part(2) }
    }
}

/// One field of all records of a batch. Use the method for its declared type, which returns None if the field is
/// missing, null or of another type.
#[derive(Clone, Copy)]
pub struct Column<'a> {
    batch: &'a [u8],
    states: &'a [u8],
    values: &'a [u8],
    dictionary: &'a [u8],
}

impl<'a> Column<'a> {
    /// Whether a row has a value.
    #[inline]
    pub fn has(&self, row: usize) -> bool {
        self.states[row] == 1
    }

    /// Whether a row has a value of another type, or one that is out of range.
    #[inline]
    pub fn is_mismatch(&self, row: usize) -> bool {
        self.states[row] == 2
    }

    /// The value of an unsigned integer column.
    #[inline]
    pub fn uint(&self, row: usize) -> Option<u64> {
        self.has(row).then(|| u64::from_le_bytes(element(self.values, row)))
    }

    /// The value of a signed integer column.
    #[inline]
    pub fn int(&self, row: usize) -> Option<i64> {
        self.uint(row).map(|v| v as i64)
    }

    /// The value of an f32 or f64 column.
    #[inline]
    pub fn float(&self, row: usize) -> Option<f64> {
        self.uint(row).map(f64::from_bits)
    }

    /// The value of a bool column.
    #[inline]
    pub fn bool(&self, row: usize) -> Option<bool> {
        self.uint(row).map(|v| v != 0)
    }

    /// The code in a string, json or key column. Within a batch, rows with the same code have the same string.
    #[inline]
    pub fn code(&self, row: usize) -> Option<usize> {
        self.has(row).then(|| word(self.values, row))
    }

    /// The value of a string, json or key column. It is not necessarily UTF-8.
    #[inline]
    pub fn bytes(&self, row: usize) -> Option<&'a [u8]> {
        self.code(row).map(|code| &self.batch[word(self.dictionary, code)..word(self.dictionary, code + 1)])
    }
}

#[inline]
fn element<const N: usize>(array: &[u8], index: usize) -> [u8; N] {
    let mut bytes = [0; N];
    bytes.copy_from_slice(&array[N * index..][..N]);
    bytes
}

#[inline]
fn word(array: &[u8], index: usize) -> usize {
    u32::from_le_bytes(element(array, index)) as usize
}
