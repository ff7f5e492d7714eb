-- TPC-C for PostgreSQL: the tables of bench/tpcc/app, with the same units, and a function for each transaction.
--
-- The functions run at READ COMMITTED, and still have the isolation of clause 3.4. Those that write lock each row whose
-- changing columns they use. Those that only read are STABLE, so all their statements see one snapshot.
--
-- They cannot deadlock, because they take their locks in these orders:
--
--   new_order  stock by warehouse and item, district
--   payment    customer
--   delivery   an advisory lock for the warehouse, the orders, customers
--
-- The busiest row comes last, because a lock is held until a standby has the commit.

-- Each statement has one good plan, nested loops over indexes, also if a table was small when it was analyzed.
ALTER ROLE CURRENT_USER SET enable_seqscan = off;
ALTER ROLE CURRENT_USER SET enable_bitmapscan = off;
ALTER ROLE CURRENT_USER SET enable_hashjoin = off;
ALTER ROLE CURRENT_USER SET enable_mergejoin = off;

-- No update changes an indexed column, and the fill factors leave room for the new version in the same page (HOT).
CREATE TABLE warehouse (
    w int PRIMARY KEY, ytd bigint, tax int, name text, street1 text, street2 text, city text, state text, zip text
) WITH (fillfactor = 10);
CREATE TABLE district (
    w int, d int, ytd bigint, next_order int, tax int, name text, street1 text, street2 text, city text, state text, zip text,
    PRIMARY KEY (w, d)
) WITH (fillfactor = 10);
-- As in Locus, payments add to totals outside the rows of the district and the warehouse, and do not wait for each other
-- there: each connection has rows of its own, and a total is their sum. A warehouse's total has the district 0.
CREATE TABLE total (w int, d int, connection int, added bigint, PRIMARY KEY (w, d, connection)) WITH (fillfactor = 50);
CREATE TABLE customer (
    w int, d int, id int, discount int, since bigint, credit_limit bigint, balance bigint, ytd_payment bigint,
    payments int, deliveries int, first text COLLATE "C", middle text, last text COLLATE "C", phone text, credit text,
    street1 text, street2 text, city text, state text, zip text, data text,
    PRIMARY KEY (w, d, id)
) WITH (fillfactor = 80);
CREATE INDEX ON customer (w, d, last, first, id);
CREATE TABLE history (w int, d int, customer int, paid_w int, paid_d int, date bigint, amount bigint, data text);
CREATE TABLE orders (
    w int, d int, id int, customer int, entered bigint, carrier int, lines int, all_local bool, PRIMARY KEY (w, d, id)
) WITH (fillfactor = 90);
CREATE INDEX ON orders (w, d, customer, id);
CREATE TABLE new_order (w int, d int, id int, PRIMARY KEY (w, d, id));
CREATE TABLE order_line (
    w int, d int, id int, n int, delivered bigint, amount int, item int, supplier int, quantity int, info text,
    PRIMARY KEY (w, d, id, n)
) WITH (fillfactor = 80);
CREATE TABLE item (id int PRIMARY KEY, image int, price int, name text, data text);
CREATE TABLE stock (
    w int, item int, quantity int, ytd int, orders int, remote_orders int, data text, info text[], PRIMARY KEY (w, item)
) WITH (fillfactor = 85);

-- Clause 2.4. One UPDATE for all stock costs as much as this loop, and would leave the lock order to the planner.
CREATE FUNCTION new_order(_w int, _d int, _customer int, _date bigint, _items int[], _suppliers int[], _quantities int[],
    OUT _id int, OUT _total bigint, OUT _last text, OUT _credit text, OUT _discount int, OUT _w_tax int, OUT _d_tax int,
    OUT _names text[], OUT _prices int[], OUT _left int[], OUT _brands bool[], OUT _amounts int[])
LANGUAGE plpgsql AS $$
DECLARE
    l record;
    s record;
    _infos text[];
    _found int := 0;
BEGIN
    SELECT c.last, c.credit, c.discount, h.tax INTO STRICT _last, _credit, _discount, _w_tax
    FROM customer c, warehouse h WHERE (c.w, c.d, c.id) = (_w, _d, _customer) AND h.w = _w;

    _total := 0;
    FOR l IN SELECT * FROM unnest(_suppliers, _items, _quantities) WITH ORDINALITY u(w, item, quantity, n)
        JOIN item i ON i.id = u.item ORDER BY w, item, n
    LOOP
        UPDATE stock SET quantity = quantity - l.quantity + CASE WHEN quantity - l.quantity < 10 THEN 91 ELSE 0 END,
            ytd = ytd + l.quantity, orders = orders + 1, remote_orders = remote_orders + (w <> _w)::int
        WHERE (w, item) = (l.w, l.item) RETURNING quantity, info[_d] AS info, data INTO STRICT s;
        _names[l.n] := l.name;
        _prices[l.n] := l.price;
        _left[l.n] := s.quantity;
        _brands[l.n] := l.data LIKE '%ORIGINAL%' AND s.data LIKE '%ORIGINAL%';
        _amounts[l.n] := l.price * l.quantity;
        _infos[l.n] := s.info;
        _total := _total + l.price * l.quantity;
        _found := _found + 1;
    END LOOP;
    IF _found < cardinality(_items) THEN
        RAISE 'the order names an item that does not exist' USING ERRCODE = 'TP100';
    END IF;

    UPDATE district SET next_order = next_order + 1 WHERE (w, d) = (_w, _d) RETURNING next_order - 1, tax INTO STRICT _id, _d_tax;
    INSERT INTO orders VALUES (_w, _d, _id, _customer, _date, 0, cardinality(_items), _w = ALL (_suppliers));
    INSERT INTO new_order VALUES (_w, _d, _id);
    INSERT INTO order_line SELECT _w, _d, _id, n, 0, _amounts[n], _items[n], _suppliers[n], _quantities[n], _infos[n]
    FROM generate_series(1, cardinality(_items)) n;
    _total := _total * (10000 - _discount) * (10000 + _w_tax + _d_tax) / 100000000;
END $$;

-- Of the customers with a last name, this is the middle one by first name.
CREATE FUNCTION customer_named(_w int, _d int, _last text) RETURNS int STABLE LANGUAGE plpgsql AS $$
DECLARE
    _ids int[] := ARRAY(SELECT id FROM customer WHERE (w, d, last) = (_w, _d, _last) ORDER BY first, id);
BEGIN
    RETURN _ids[(cardinality(_ids) + 1) / 2];
END $$;

-- Clause 2.5.
CREATE FUNCTION payment(_w int, _d int, _cw int, _cd int, _id int, _last text, _date bigint, _amount bigint,
    OUT _customer customer, OUT _district district, OUT _warehouse warehouse)
LANGUAGE plpgsql AS $$
BEGIN
    IF _last <> '' THEN
        _id := customer_named(_cw, _cd, _last);
    END IF;
    UPDATE customer SET balance = balance - _amount, ytd_payment = ytd_payment + _amount, payments = payments + 1,
        data = CASE credit WHEN 'BC' THEN left(concat_ws(' ', _id, _cd, _cw, _d, _w, _amount) || '|' || data, 500) ELSE data END
    WHERE (w, d, id) = (_cw, _cd, _id) RETURNING * INTO STRICT _customer;
    _customer.data := CASE _customer.credit WHEN 'BC' THEN left(_customer.data, 200) ELSE '' END;
    SELECT * INTO STRICT _district FROM district WHERE (w, d) = (_w, _d);
    SELECT * INTO STRICT _warehouse FROM warehouse WHERE w = _w;
    INSERT INTO history VALUES (_cw, _cd, _id, _w, _d, _date, _amount, _warehouse.name || '    ' || _district.name);
    INSERT INTO total VALUES (_w, _d, pg_backend_pid(), _amount), (_w, 0, pg_backend_pid(), _amount)
    ON CONFLICT (w, d, connection) DO UPDATE SET added = total.added + _amount;
END $$;

-- Clause 2.6.
CREATE FUNCTION order_status(_w int, _d int, INOUT _id int, INOUT _last text,
    OUT _first text, OUT _middle text, OUT _balance bigint, OUT _order int, OUT _entered bigint, OUT _carrier int,
    OUT _items int[], OUT _suppliers int[], OUT _quantities int[], OUT _amounts int[], OUT _delivered bigint[])
STABLE LANGUAGE plpgsql AS $$
BEGIN
    IF _last <> '' THEN
        _id := customer_named(_w, _d, _last);
    END IF;
    SELECT last, first, middle, balance INTO STRICT _last, _first, _middle, _balance FROM customer WHERE (w, d, id) = (_w, _d, _id);
    SELECT id, entered, carrier INTO STRICT _order, _entered, _carrier
    FROM orders WHERE (w, d, customer) = (_w, _d, _id) ORDER BY id DESC LIMIT 1;
    SELECT array_agg(item), array_agg(supplier), array_agg(quantity), array_agg(amount), array_agg(delivered)
    INTO _items, _suppliers, _quantities, _amounts, _delivered
    FROM (SELECT * FROM order_line WHERE (w, d, id) = (_w, _d, _order) ORDER BY n) lines;
END $$;

-- Clause 2.7. The statement after the advisory lock has a new snapshot, which includes the previous delivery.
CREATE FUNCTION delivery(_w int, _carrier int, _date bigint, OUT _orders int[]) LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_advisory_xact_lock(_w);
    WITH oldest AS (
        DELETE FROM new_order WHERE ctid = ANY (ARRAY(
            SELECT (SELECT ctid FROM new_order WHERE (w, d) = (_w, n) ORDER BY id LIMIT 1) FROM generate_series(1, 10) n))
        RETURNING d, id
    ), shipped AS (
        UPDATE orders o SET carrier = _carrier FROM oldest WHERE (o.w, o.d, o.id) = (_w, oldest.d, oldest.id) RETURNING o.d, o.id, o.customer
    ), lines AS (
        UPDATE order_line l SET delivered = _date FROM shipped s WHERE (l.w, l.d, l.id) = (_w, s.d, s.id) RETURNING s.d, s.customer, l.amount
    ), billed AS (
        UPDATE customer c SET balance = balance + bill.amount, deliveries = deliveries + 1
        FROM (SELECT d, customer, sum(amount) AS amount FROM lines GROUP BY d, customer) bill
        WHERE (c.w, c.d, c.id) = (_w, bill.d, bill.customer))
    SELECT array_agg(id ORDER BY d) INTO _orders FROM shipped;
END $$;

-- Clause 2.8.
CREATE FUNCTION stock_level(_w int, _d int, _threshold int) RETURNS bigint STABLE LANGUAGE plpgsql AS $$
DECLARE
    _next int := (SELECT next_order FROM district WHERE (w, d) = (_w, _d));
BEGIN
    RETURN (SELECT count(*) FROM stock WHERE w = _w AND quantity < _threshold AND item = ANY (ARRAY(
        SELECT item FROM order_line WHERE (w, d) = (_w, _d) AND id >= _next - 20 AND id < _next)));
END $$;
