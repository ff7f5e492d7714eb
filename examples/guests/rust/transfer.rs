//! transfer: moves an amount from one account to another. ../go/transfer and ../c/transfer.c are the same.
//!
//! Called on a group, which is what the names of its accounts begin with, it takes the argument "FROM TO AMOUNT". Called on
//! the keys of two accounts, in whatever ranges, it takes "AMOUNT". The result is the two balances. An account is a decimal
//! number under its key.
#![no_std]

use locus::{bad_argument, error, get_many, integer, key, put, CallKeys, Error, Keys, Output, Result};

locus::no_std!();
locus::manifest!("function transfer read-write raw\nreads accounts/\nwrites accounts/\nlimit result 64\n");
locus::call!(64, on_group);
locus::call_keys!(64, on_keys);

const BAD_ARGUMENT: Error = bad_argument("the argument must be FROM TO AMOUNT, an amount of at least 1 between two accounts");
const BAD_KEYS: Error = bad_argument("the keys must be two accounts, and the argument an amount of at least 1");
const NOT_ENOUGH: Error = error(1, "there is not enough in the account");
const NO_ACCOUNT: Error = error(2, "there is no such account");
const NOT_A_NUMBER: Error = error(3, "an account does not hold a decimal number");
const TOO_MUCH: Error = error(4, "the account can't hold that much");

const MAX_NAME: usize = 64;
const MAX_KEY: usize = 4096;

fn on_group(_function: u32, arg: &[u8], out: &mut Output) -> Result<()> {
    let mut words = arg.split(|&c| c == b' ');
    let (from, to, amount) = match (words.next(), words.next(), words.next(), words.next()) {
        (Some(from), Some(to), Some(amount), None) => (from, to, integer(amount).ok_or(BAD_ARGUMENT)?),
        _ => return Err(BAD_ARGUMENT),
    };
    let good = |name: &[u8]| !name.is_empty() && name.len() <= MAX_NAME;
    if !good(from) || !good(to) || from == to || amount < 1 {
        return Err(BAD_ARGUMENT);
    }

    let (mut group, mut a, mut b) = ([0; 256], [0; 256 + MAX_NAME], [0; 256 + MAX_NAME]);
    let (group, mut a, mut b) = (key(&mut group)?, Output::new(&mut a), Output::new(&mut b));
    for (key, name) in [(&mut a, from), (&mut b, to)] {
        key.push(group)?;
        key.push(name)?;
    }
    transfer(a.bytes(), b.bytes(), amount, out)
}

fn on_keys(_function: u32, mut keys: CallKeys, arg: &[u8], out: &mut Output) -> Result<()> {
    match (keys.next(), keys.next(), keys.next(), integer(arg)) {
        (Some(from), Some(to), None, Some(amount)) if from != to && amount >= 1 => transfer(from, to, amount, out),
        _ => Err(BAD_KEYS),
    }
}

fn transfer(from: &[u8], to: &[u8], amount: i64, out: &mut Output) -> Result<()> {
    let (mut keys, mut values) = (Keys::<{ 2 * (MAX_KEY + 4) }>::new(), [0; 256]);
    keys.push(&[from])?;
    keys.push(&[to])?;
    let mut found = get_many(&keys, &mut values)?;
    let mut balance = || -> Result<i64> { integer(found.next().flatten().ok_or(NO_ACCOUNT)?).ok_or(NOT_A_NUMBER) };
    let (a, b) = (balance()?, balance()?);
    if a < amount {
        return Err(NOT_ENOUGH);
    }
    let (a, b) = (a - amount, b.checked_add(amount).ok_or(TOO_MUCH)?);

    set(from, a)?;
    set(to, b)?;
    out.integer(a)?;
    out.push(b" ")?;
    out.integer(b)
}

fn set(key: &[u8], balance: i64) -> Result<()> {
    let mut value = [0; 20];
    let mut value = Output::new(&mut value);
    value.integer(balance)?;
    put(key, value.bytes())
}
