//! The transaction of a procedure or a view. Either is served by [`call!`](crate::call), and accesses data only through this module.

use crate::{copied, done, Codec, Error, Keys, Output, Result, Scan, Values};

mod host {
    #[link(wasm_import_module = "locus")]
    extern "C" {
        pub fn tx_get(ks: *const u8, ks_len: usize, key: *const u8, key_len: usize, flags: u32, buf: *mut u8, cap: usize) -> i64;
        pub fn tx_get_many(keys: *const u8, keys_len: usize, buf: *mut u8, cap: usize) -> i64;
        pub fn tx_scan_open(
            ks: *const u8, ks_len: usize, start: *const u8, start_len: usize, end: *const u8, end_len: usize, limit: u32, flags: u32,
        ) -> i32;
        pub fn tx_put(ks: *const u8, ks_len: usize, key: *const u8, key_len: usize, value: *const u8, value_len: usize) -> i32;
        pub fn tx_add(ks: *const u8, ks_len: usize, key: *const u8, key_len: usize, n: i64) -> i32;
        pub fn tx_delete(ks: *const u8, ks_len: usize, key: *const u8, key_len: usize) -> i32;
        pub fn tx_write(
            ks: *const u8, ks_len: usize, key: *const u8, key_len: usize, value: *const u8, value_len: usize, ttl_ms: i64, expires_ms: i64,
            flags: u32,
        ) -> i32;
        pub fn tx_expiry(ks: *const u8, ks_len: usize, key: *const u8, key_len: usize) -> i64;
        pub fn tx_send(
            ks: *const u8, ks_len: usize, key: *const u8, key_len: usize, function: *const u8, function_len: usize, codec: i32,
            arg: *const u8, arg_len: usize,
        ) -> i32;
        pub fn tx_do(op: *const u8, op_len: usize, buf: *mut u8, cap: usize) -> i64;
        pub fn caller(buf: *mut u8, cap: usize) -> i64;
    }
}

const FOR_UPDATE: u32 = 1;

/// An operation was refused for another reason than those below. A refused operation has written nothing. The procedure can
/// go on, or return the error: its caller then gets the host's message.
pub const REFUSED: Error = Error::Own { code: -3, message: "" };
/// The primary key or a value of a unique index is taken.
pub const DUPLICATE: Error = Error::Own { code: -4, message: "" };
/// There is no record to update.
pub const NOT_FOUND: Error = Error::Own { code: -5, message: "" };
/// The delivery of a job has ended.
pub const NOT_OWNER: Error = Error::Own { code: -6, message: "" };
/// The token does not hold the lock.
pub const NOT_HELD: Error = Error::Own { code: -7, message: "" };

/// Runs an operation on a table, queue or lock that is written as JSON (docs/reference/abi.md), and copies its result to buf.
/// It runs even if the result does not fit. An empty operation only copies the previous result or refusal.
pub fn run<'b>(op: &[u8], buf: &'b mut [u8]) -> Result<&'b [u8]> {
    match unsafe { host::tx_do(op.as_ptr(), op.len(), buf.as_mut_ptr(), buf.len()) } {
        code if code <= -3 => Err(Error::Own { code, message: "" }),
        n => Ok(copied(n, buf)?.unwrap_or(&[])),
    }
}

/// The name of the user who has called the procedure, copied to buf. It is empty in a cluster without permissions.
pub fn caller(buf: &mut [u8]) -> Result<&[u8]> {
    let n = unsafe { host::caller(buf.as_mut_ptr(), buf.len()) };
    Ok(copied(n, buf)?.unwrap_or(&[]))
}

/// A keyspace that the manifest declares, by its name.
#[derive(Clone, Copy, Debug)]
pub struct Keyspace<'a>(pub &'a str);

/// The records of a scan. The default is a whole keyspace in ascending order.
#[derive(Clone, Copy, Debug, Default)]
pub struct Span<'a> {
    pub start: &'a [u8],
    /// Exclusive. If it is empty, the span extends to the end of the keyspace.
    pub end: &'a [u8],
    /// The maximum number of records, or 0 for no limit.
    pub limit: u32,
    pub reverse: bool,
}

impl Keyspace<'_> {
    /// The value of a key, copied to buf; None if the key does not exist.
    pub fn get<'b>(self, key: &[u8], buf: &'b mut [u8]) -> Result<Option<&'b [u8]>> {
        self.read(key, 0, buf)
    }

    /// Like `get`, for a key that will be written. Transactions take turns on the key instead of conflicting.
    pub fn get_for_update<'b>(self, key: &[u8], buf: &'b mut [u8]) -> Result<Option<&'b [u8]>> {
        self.read(key, FOR_UPDATE, buf)
    }

    fn read<'b>(self, key: &[u8], flags: u32, buf: &'b mut [u8]) -> Result<Option<&'b [u8]>> {
        let n = unsafe { host::tx_get(self.0.as_ptr(), self.0.len(), key.as_ptr(), key.len(), flags, buf.as_mut_ptr(), buf.len()) };
        copied(n, buf)
    }

    /// Opens a scan, which does not see later writes. Each of its batches has one record.
    pub fn scan(self, s: Span) -> Result<Scan> {
        let n = unsafe {
            host::tx_scan_open(
                self.0.as_ptr(), self.0.len(), s.start.as_ptr(), s.start.len(), s.end.as_ptr(), s.end.len(),
                s.limit.min(i32::MAX as u32), s.reverse as u32,
            )
        };
        done(n).map(|_| Scan(n))
    }

    /// Writes a value.
    pub fn put(self, key: &[u8], value: &[u8]) -> Result<()> {
        done(unsafe { host::tx_put(self.0.as_ptr(), self.0.len(), key.as_ptr(), key.len(), value.as_ptr(), value.len()) })
    }

    /// Writes a value that expires ttl_ms after the commit.
    pub fn put_ttl(self, key: &[u8], value: &[u8], ttl_ms: i64) -> Result<()> {
        self.write(key, value, ttl_ms, 0)
    }

    /// Writes a value that expires at a time in milliseconds since 1970, or never if it is 0.
    pub fn put_until(self, key: &[u8], value: &[u8], expires_ms: i64) -> Result<()> {
        self.write(key, value, 0, expires_ms)
    }

    fn write(self, key: &[u8], value: &[u8], ttl: i64, expires: i64) -> Result<()> {
        done(unsafe { host::tx_write(self.0.as_ptr(), self.0.len(), key.as_ptr(), key.len(), value.as_ptr(), value.len(), ttl, expires, 0) })
    }

    /// When a record expires, in milliseconds since 1970. It is 0 if the record never expires or does not exist.
    pub fn expiry(self, key: &[u8]) -> Result<i64> {
        let ms = unsafe { host::tx_expiry(self.0.as_ptr(), self.0.len(), key.as_ptr(), key.len()) };
        if ms < 0 { Err(Error::Host) } else { Ok(ms) }
    }

    /// Calls a function on a key after the commit, exactly once. The codec is `Raw` or `Json`.
    pub fn send(self, key: &[u8], function: &str, codec: Codec, arg: &[u8]) -> Result<()> {
        done(unsafe {
            host::tx_send(
                self.0.as_ptr(), self.0.len(), key.as_ptr(), key.len(), function.as_ptr(), function.len(), codec as i32, arg.as_ptr(), arg.len(),
            )
        })
    }

    /// Adds to a decimal integer at the commit, without a conflict. A missing record counts as 0.
    pub fn add(self, key: &[u8], n: i64) -> Result<()> {
        done(unsafe { host::tx_add(self.0.as_ptr(), self.0.len(), key.as_ptr(), key.len(), n) })
    }

    /// Adds a job with a payload of UTF-8 text to a queue. scratch needs room for the quoted payload, the names and 64 bytes.
    pub fn enqueue(self, queue: &str, payload: &[u8], scratch: &mut [u8]) -> Result<()> {
        self.run(scratch, br#"{"op":"queue.enqueue","queue":"#, queue, br#","payload":"#, payload)
    }

    /// Deletes a job, given the receipt of its claim.
    pub fn ack(self, queue: &str, receipt: &[u8]) -> Result<()> {
        self.run(&mut [0; 2048], br#"{"op":"queue.ack","queue":"#, queue, br#","receipt":"#, receipt)
    }

    /// Lets the procedure commit only while a fencing token, in decimal digits, holds a lock.
    pub fn require_lock(self, lock: &str, token: &[u8]) -> Result<()> {
        self.run(&mut [0; 2048], br#"{"op":"lock.require","lock":"#, lock, br#","token":"#, token)
    }

    fn run(self, scratch: &mut [u8], head: &[u8], name: &str, field: &[u8], value: &[u8]) -> Result<()> {
        let mut op = Output::new(scratch);
        for (text, string) in [(head, name.as_bytes()), (field, value), (br#","keyspace":"#, self.0.as_bytes())] {
            op.push(text)?;
            op.quote(string)?;
        }
        op.push(b"}")?;
        run(op.bytes(), &mut [0; 64]).map(|_| ())
    }

    /// Deletes a key.
    pub fn delete(self, key: &[u8]) -> Result<()> {
        done(unsafe { host::tx_delete(self.0.as_ptr(), self.0.len(), key.as_ptr(), key.len()) })
    }
}

/// Up to 1,024 keys that are read concurrently. Each takes 8 of the N bytes, plus its length and that of its keyspace's name.
#[derive(Default)]
pub struct GetMany<const N: usize>(Keys<N>);

impl<const N: usize> GetMany<N> {
    /// Adds a key that is made of parts. If it does not fit, nothing is added.
    pub fn push(&mut self, keyspace: Keyspace, parts: &[&[u8]]) -> Result<()> {
        let before = self.0.len;
        let pushed = self.0.push(&[keyspace.0.as_bytes()]).and_then(|_| self.0.push(parts));
        if pushed.is_err() {
            self.0.len = before;
        }
        pushed
    }

    /// The values of the keys in their order, copied to buf.
    pub fn read<'b>(&self, buf: &'b mut [u8]) -> Result<Values<'b>> {
        let n = unsafe { host::tx_get_many(self.0.packed.as_ptr(), self.0.len, buf.as_mut_ptr(), buf.len()) };
        Ok(Values { rest: copied(n, buf)?.unwrap_or(&[]) })
    }
}
