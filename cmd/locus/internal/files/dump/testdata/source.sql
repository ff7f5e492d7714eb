CREATE SCHEMA "Shop floor";
CREATE DOMAIN quantity AS integer CHECK (VALUE >= 0);
CREATE TYPE mood AS ENUM ('ok', 'it''s; fine');
CREATE TYPE pair AS (id integer, ok boolean);

CREATE TABLE kinds (
    id bigint PRIMARY KEY, note text DEFAULT 'a, b); --', zip varchar(5), price numeric(30, 10), ratio double precision,
    small real, ok boolean NOT NULL DEFAULT false, doc jsonb, raw json, bytes bytea, day date, n quantity, mood mood,
    tags text[], grid integer[][], docs jsonb[], "Odd ""name"", too" smallint, "constraint" integer,
    CONSTRAINT positive CHECK (n <> 13 AND note <> ',')
);
INSERT INTO kinds VALUES
    (9223372036854775807, E'tab\t line\n return\r back\\ \b\f\013 \001 "é😀"', '01067', 12345678901234567890.0123456789, 1e300, 1.5, true,
     '{"a": [1, 2.50, "x\ny\\z"], "big": 123456789012345678901234567890}', E'{ "b" :\n null }', '\x00ff5c', '2024-02-29', 7, 'it''s; fine',
     ARRAY['a b', NULL, 'NULL', '', 'q"\', '{x,y}'], '{{1,2},{3,NULL}}', ARRAY['{"k": "v"}', '3']::jsonb[], -3, 4),
    (-1, '\N', '', 'NaN', '-Infinity', NULL, false, 'null', '"text"', '', NULL, NULL, NULL, '{}', NULL, NULL, NULL, NULL),
    (2, E'\\.', NULL, 0.1, 0.1, NULL, false, NULL, NULL, NULL, NULL, 0, 'ok', NULL, NULL, NULL, NULL, NULL);

CREATE TABLE "Shop floor"."Files" (dir text, name text, size integer, twice integer GENERATED ALWAYS AS (size * 2) STORED, PRIMARY KEY (dir, name));
INSERT INTO "Shop floor"."Files" VALUES ('a/b', 'c', 1), ('a', 'b/c', 2), ('', 'top', 3);

CREATE TABLE events (id integer, year integer, ok boolean, PRIMARY KEY (year, id)) PARTITION BY LIST (year);
CREATE TABLE events_2023 PARTITION OF events FOR VALUES IN (2023);
CREATE TABLE events_2024 PARTITION OF events FOR VALUES IN (2024) PARTITION BY HASH (id);
CREATE TABLE events_2024_all (ok boolean, year integer NOT NULL, id integer NOT NULL);
ALTER TABLE events_2024 ATTACH PARTITION events_2024_all FOR VALUES WITH (MODULUS 1, REMAINDER 0);
INSERT INTO events VALUES (1, 2023, true), (1, 2024, false), (2, 2024, NULL);

CREATE TABLE cities (name text PRIMARY KEY, people integer);
CREATE TABLE capitals (state text) INHERITS (cities);
INSERT INTO cities VALUES ('Ulm', 126000);
INSERT INTO capitals VALUES ('Mainz', 218000, 'RP'), ('Kiel', 246000, 'SH');

CREATE TABLE "Shop floor".cities OF pair (PRIMARY KEY (id));
INSERT INTO "Shop floor".cities VALUES (1, true);

CREATE FUNCTION decoy() RETURNS text LANGUAGE sql AS $f$ SELECT $$;
COPY public.cities (name, people) FROM stdin;
Nowhere	0
\.
$$ $f$;
CREATE FUNCTION add_city() RETURNS void LANGUAGE sql BEGIN ATOMIC
    SELECT CASE WHEN random() > 0.5 THEN 1 END;
    INSERT INTO cities VALUES ('Bonn', 1);
END;
COMMENT ON TABLE cities IS 'it''s a table;
INSERT INTO public.cities VALUES (1);\';
