//! change: a trigger's function that stores the parts of its argument. The tests of package udf/wasm run it.
#![no_std]

locus::no_std!();
locus::manifest!("function change read-write json\n");

static mut BUF: [u8; (4 + 2 * 512) << 10] = [0; (4 + 2 * 512) << 10];

locus::call!(4, |_function, arg, out| {
    let c = locus::Change::decode(arg, unsafe { &mut *core::ptr::addr_of_mut!(BUF) })?;
    let mut buf = [0; 40];
    let mut numbers = locus::Output::new(&mut buf);
    for n in [c.timestamp, c.expires, c.deleted as u64, c.retried as u64, c.truncated as u64] {
        numbers.push(&n.to_le_bytes())?;
    }
    locus::put(b"numbers", numbers.bytes())?;
    locus::put(b"key", c.key)?;
    if let Some(value) = c.value {
        locus::put(b"value", value)?;
    }
    if let Some(previous) = c.previous {
        locus::put(b"previous", previous)?;
    }
    out.push(b"null")
});
