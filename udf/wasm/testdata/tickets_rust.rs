//! The procedures that package conformance describes.
#![no_std]

use locus::procedure::{self, Keyspace, DUPLICATE};
use locus::{Codec, Output, Result};

locus::no_std!();
locus::manifest!(
    "function reserve procedure raw\ntable box:seats\nkeyspace mail\nkeyspace default\nsends note\nas-caller\n\
     function insert procedure raw\ntable box:seats\n\
     function mirror procedure json\nkeyspace mirror\n\
     function read view raw\ntable box:seats\n"
);

const DEFAULT: Keyspace = Keyspace("default");
const MAIL: Keyspace = Keyspace("mail");

locus::call!(1024, |function, arg, out| {
    let mut buf = [0; 1024];
    match function {
        0 => reserve(arg, procedure::caller(&mut buf)?, out),
        1 => insert(arg, procedure::caller(&mut buf)?),
        3 => out.push(procedure::run(arg, &mut buf)?),
        _ => {
            let change = locus::Change::decode(arg, &mut buf)?;
            Keyspace("mirror").put(change.key, change.value.unwrap_or_default())?;
            out.push(b"null")
        }
    }
});

fn insert(seat: &[u8], caller: &[u8]) -> Result<()> {
    let mut buf = [0; 1024];
    let mut op = Output::new(&mut buf);
    op.push(br#"{"op":"table.insert","table":"box:seats","record":{"tenant":"acme","seat":"#)?;
    op.quote(seat)?;
    op.push(br#","holder":"#)?;
    op.quote(caller)?;
    op.push(b"}}")?;
    procedure::run(op.bytes(), &mut [0; 4]).map(|_| ())
}

fn reserve(arg: &[u8], caller: &[u8], out: &mut Output) -> Result<()> {
    let mut lines = arg.split(|&c| c == b'\n');
    let [seat, receipt, token] = [(); 3].map(|_| lines.next().unwrap_or_default());
    DEFAULT.require_lock("sales", token)?;
    MAIL.ack("requests", receipt)?;
    match insert(seat, caller) {
        Err(DUPLICATE) => return out.push(b"taken"),
        other => other?,
    }
    let mut buf = [0; 1024];
    MAIL.enqueue("outbox", seat, &mut buf)?;
    MAIL.enqueue("outbox", caller, &mut buf)?;
    DEFAULT.put_until(b"offer", seat, DEFAULT.expiry(b"deadline")?)?;
    DEFAULT.put_ttl(b"hold", seat, 3_600_000)?;
    DEFAULT.send(b"note", "note", Codec::Raw, seat)?;

    let mut op = Output::new(&mut buf);
    op.push(br#"{"op":"table.list","table":"box:seats","index":"holder","equal":["acme","#)?;
    op.quote(caller)?;
    op.push(b"]}")?;
    out.push(procedure::run(op.bytes(), &mut [0; 1024])?)
}
