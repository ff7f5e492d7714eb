--
-- PostgreSQL database dump
--

\restrict GpPI7ApcjBbU2ucgKQaVey11inxXoNea0RMqOzNS41Dhi88U5shOZH54OrYEzd1

-- Dumped from database version 18.6
-- Dumped by pg_dump version 18.6

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: Shop floor; Type: SCHEMA; Schema: -; Owner: -
--

CREATE SCHEMA "Shop floor";


--
-- Name: mood; Type: TYPE; Schema: public; Owner: -
--

CREATE TYPE public.mood AS ENUM (
    'ok',
    'it''s; fine'
);


--
-- Name: pair; Type: TYPE; Schema: public; Owner: -
--

CREATE TYPE public.pair AS (
	id integer,
	ok boolean
);


--
-- Name: quantity; Type: DOMAIN; Schema: public; Owner: -
--

CREATE DOMAIN public.quantity AS integer
	CONSTRAINT quantity_check CHECK ((VALUE >= 0));


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: cities; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.cities (
    name text NOT NULL,
    people integer
);


--
-- Name: TABLE cities; Type: COMMENT; Schema: public; Owner: -
--

COMMENT ON TABLE public.cities IS 'it''s a table;
INSERT INTO public.cities VALUES (1);\';


--
-- Name: add_city(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.add_city() RETURNS void
    LANGUAGE sql
    BEGIN ATOMIC
 SELECT
         CASE
             WHEN (random() > (0.5)::double precision) THEN 1
             ELSE NULL::integer
         END AS "case";
 INSERT INTO public.cities (name, people)
   VALUES ('Bonn'::text, 1);
END;


--
-- Name: decoy(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.decoy() RETURNS text
    LANGUAGE sql
    AS $_$ SELECT $$;
COPY public.cities (name, people) FROM stdin;
Nowhere	0
\.
$$ $_$;


--
-- Name: Files; Type: TABLE; Schema: Shop floor; Owner: -
--

CREATE TABLE "Shop floor"."Files" (
    dir text NOT NULL,
    name text NOT NULL,
    size integer,
    twice integer GENERATED ALWAYS AS ((size * 2)) STORED
);


--
-- Name: cities; Type: TABLE; Schema: Shop floor; Owner: -
--

CREATE TABLE "Shop floor".cities OF public.pair (
    id NOT NULL
);


--
-- Name: capitals; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.capitals (
    state text
)
INHERITS (public.cities);


--
-- Name: events; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.events (
    id integer NOT NULL,
    year integer NOT NULL,
    ok boolean
)
PARTITION BY LIST (year);


--
-- Name: events_2023; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.events_2023 (
    id integer CONSTRAINT events_id_not_null NOT NULL,
    year integer CONSTRAINT events_year_not_null NOT NULL,
    ok boolean
);


--
-- Name: events_2024; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.events_2024 (
    id integer CONSTRAINT events_id_not_null NOT NULL,
    year integer CONSTRAINT events_year_not_null NOT NULL,
    ok boolean
)
PARTITION BY HASH (id);


--
-- Name: events_2024_all; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.events_2024_all (
    ok boolean,
    year integer NOT NULL,
    id integer NOT NULL
);


--
-- Name: kinds; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.kinds (
    id bigint NOT NULL,
    note text DEFAULT 'a, b); --'::text,
    zip character varying(5),
    price numeric(30,10),
    ratio double precision,
    small real,
    ok boolean DEFAULT false NOT NULL,
    doc jsonb,
    raw json,
    bytes bytea,
    day date,
    n public.quantity,
    mood public.mood,
    tags text[],
    grid integer[],
    docs jsonb[],
    "Odd ""name"", too" smallint,
    "constraint" integer,
    CONSTRAINT positive CHECK ((((n)::integer <> 13) AND (note <> ','::text)))
);


--
-- Name: events_2023; Type: TABLE ATTACH; Schema: public; Owner: -
--

ALTER TABLE ONLY public.events ATTACH PARTITION public.events_2023 FOR VALUES IN (2023);


--
-- Name: events_2024; Type: TABLE ATTACH; Schema: public; Owner: -
--

ALTER TABLE ONLY public.events ATTACH PARTITION public.events_2024 FOR VALUES IN (2024);


--
-- Name: events_2024_all; Type: TABLE ATTACH; Schema: public; Owner: -
--

ALTER TABLE ONLY public.events_2024 ATTACH PARTITION public.events_2024_all FOR VALUES WITH (modulus 1, remainder 0);


--
-- Data for Name: Files; Type: TABLE DATA; Schema: Shop floor; Owner: -
--

COPY "Shop floor"."Files" (dir, name, size) FROM stdin;
a/b	c	1
a	b/c	2
	top	3
\.


--
-- Data for Name: cities; Type: TABLE DATA; Schema: Shop floor; Owner: -
--

COPY "Shop floor".cities (id, ok) FROM stdin;
1	t
\.


--
-- Data for Name: capitals; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.capitals (name, people, state) FROM stdin;
Mainz	218000	RP
Kiel	246000	SH
\.


--
-- Data for Name: cities; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.cities (name, people) FROM stdin;
Ulm	126000
\.


--
-- Data for Name: events_2023; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.events_2023 (id, year, ok) FROM stdin;
1	2023	t
\.


--
-- Data for Name: events_2024_all; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.events_2024_all (ok, year, id) FROM stdin;
f	2024	1
\N	2024	2
\.


--
-- Data for Name: kinds; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.kinds (id, note, zip, price, ratio, small, ok, doc, raw, bytes, day, n, mood, tags, grid, docs, "Odd ""name"", too", "constraint") FROM stdin;
9223372036854775807	tab\t line\n return\r back\\ \b\f\v  "é😀"	01067	12345678901234567890.0123456789	1e+300	1.5	t	{"a": [1, 2.50, "x\\ny\\\\z"], "big": 123456789012345678901234567890}	{ "b" :\n null }	\\x00ff5c	2024-02-29	7	it's; fine	{"a b",NULL,"NULL","","q\\"\\\\","{x,y}"}	{{1,2},{3,NULL}}	{"{\\"k\\": \\"v\\"}",3}	-3	4
-1	\\N		NaN	-Infinity	\N	f	null	"text"	\\x	\N	\N	\N	{}	\N	\N	\N	\N
2	\\.	\N	0.1000000000	0.1	\N	f	\N	\N	\N	\N	0	ok	\N	\N	\N	\N	\N
\.


--
-- Name: Files Files_pkey; Type: CONSTRAINT; Schema: Shop floor; Owner: -
--

ALTER TABLE ONLY "Shop floor"."Files"
    ADD CONSTRAINT "Files_pkey" PRIMARY KEY (dir, name);


--
-- Name: cities cities_pkey; Type: CONSTRAINT; Schema: Shop floor; Owner: -
--

ALTER TABLE ONLY "Shop floor".cities
    ADD CONSTRAINT cities_pkey PRIMARY KEY (id);


--
-- Name: cities cities_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.cities
    ADD CONSTRAINT cities_pkey PRIMARY KEY (name);


--
-- Name: events events_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.events
    ADD CONSTRAINT events_pkey PRIMARY KEY (year, id);


--
-- Name: events_2023 events_2023_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.events_2023
    ADD CONSTRAINT events_2023_pkey PRIMARY KEY (year, id);


--
-- Name: events_2024 events_2024_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.events_2024
    ADD CONSTRAINT events_2024_pkey PRIMARY KEY (year, id);


--
-- Name: events_2024_all events_2024_all_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.events_2024_all
    ADD CONSTRAINT events_2024_all_pkey PRIMARY KEY (year, id);


--
-- Name: kinds kinds_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.kinds
    ADD CONSTRAINT kinds_pkey PRIMARY KEY (id);


--
-- Name: events_2023_pkey; Type: INDEX ATTACH; Schema: public; Owner: -
--

ALTER INDEX public.events_pkey ATTACH PARTITION public.events_2023_pkey;


--
-- Name: events_2024_all_pkey; Type: INDEX ATTACH; Schema: public; Owner: -
--

ALTER INDEX public.events_2024_pkey ATTACH PARTITION public.events_2024_all_pkey;


--
-- Name: events_2024_pkey; Type: INDEX ATTACH; Schema: public; Owner: -
--

ALTER INDEX public.events_pkey ATTACH PARTITION public.events_2024_pkey;


--
-- PostgreSQL database dump complete
--

\unrestrict GpPI7ApcjBbU2ucgKQaVey11inxXoNea0RMqOzNS41Dhi88U5shOZH54OrYEzd1

