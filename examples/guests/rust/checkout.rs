//! checkout: a procedure that turns a customer's cart into an order, and returns the order's key. ../go/checkout describes
//! the records. Names of customers and products have at most NAME bytes here.
#![no_std]

use locus::procedure::{GetMany, Keyspace, Span};
use locus::{error, integer, key, Output, Result};

locus::no_std!();
locus::manifest!(
    "function checkout procedure raw\n\
     keyspace carts\nkeyspace orders\nkeyspace stock\nkeyspace sales\n\
     keyspace prices read-only\nkeyspace discounts read-only\n"
);
locus::call!(NAME + 32, checkout);

const NAME: usize = 512;
const FIRST_ORDER: i64 = 1_000_000_001;

const CARTS: Keyspace = Keyspace("carts");
const ORDERS: Keyspace = Keyspace("orders");
const STOCK: Keyspace = Keyspace("stock");

fn checkout(_function: u32, _arg: &[u8], order: &mut Output) -> Result<()> {
    let (mut end, mut buf) = ([0; NAME + 1], [0; 3 * NAME]);
    order.push(key(&mut end[..NAME])?)?;
    order.push(b"/")?;
    let prefix = order.bytes().len();
    end[prefix - 1] = b'/' + 1;
    let span = Span { start: order.bytes(), end: &end[..prefix], ..Span::default() };

    let (mut cart, mut total) = (CARTS.scan(span)?, None);
    while let Some(line) = cart.next(&mut buf)?.next() {
        *total.get_or_insert(0) += sell(&line.key[prefix..], number(Some(line.value))?)?;
        CARTS.delete(line.key)?;
    }
    let total = total.ok_or(error(1, "the cart is empty"))?;

    let next = match ORDERS.scan(Span { limit: 1, reverse: true, ..span })?.next(&mut buf)?.next() {
        Some(last) => number(Some(&last.key[prefix..]))? + 1,
        None => FIRST_ORDER,
    };
    order.integer(next)?;
    put_number(ORDERS, order.bytes(), total)
}

/// Takes a quantity of a product from the stock, and returns its cost.
fn sell(product: &[u8], quantity: i64) -> Result<i64> {
    let (mut keys, mut buf) = (GetMany::<{ 3 * NAME }>::default(), [0; 64]);
    keys.push(Keyspace("prices"), &[product])?;
    keys.push(Keyspace("discounts"), &[product])?;
    let mut terms = keys.read(&mut buf)?;
    let (price, discount) = (number(terms.next().flatten())?, number(terms.next().flatten())?);
    let left = number(STOCK.get_for_update(product, &mut buf)?)?;
    if left < quantity {
        return Err(error(2, "sold out"));
    }
    put_number(STOCK, product, left - quantity)?;
    Keyspace("sales").add(product, quantity)?;
    Ok(quantity * (price - discount))
}

/// Parses an integer from 0 to 2^31-1. A missing record is 0.
fn number(value: Option<&[u8]>) -> Result<i64> {
    value.map_or(Some(0), integer).filter(|n| (0..1 << 31).contains(n)).ok_or(error(3, "a record is not a valid number"))
}

fn put_number(keyspace: Keyspace, key: &[u8], n: i64) -> Result<()> {
    let mut buf = [0; 20];
    let mut digits = Output::new(&mut buf);
    digits.integer(n)?;
    keyspace.put(key, digits.bytes())
}
