--
-- PostgreSQL database dump
--

\restrict adoBkW87xNeGEXmcYhV0Hc4pJrPLhB0lACexO7nxtC2YEErsOQo8bVHhJfnka5L

-- Dumped from database version 18.6
-- Dumped by pg_dump version 18.6

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'LATIN1';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: mood; Type: TYPE; Schema: public; Owner: -
--

CREATE TYPE public.mood AS ENUM (
    'a',
    'b',
    'c'
);


SET default_tablespace = '';

--
-- Name: moods; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.moods (
    mood public.mood NOT NULL,
    "größe" text
)
PARTITION BY HASH (mood);


SET default_table_access_method = heap;

--
-- Name: moods_1; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.moods_1 (
    mood public.mood CONSTRAINT moods_mood_not_null NOT NULL,
    "größe" text
);


--
-- Name: möods 0; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public."möods 0" (
    mood public.mood CONSTRAINT moods_mood_not_null NOT NULL,
    "größe" text
);


--
-- Name: moods_1; Type: TABLE ATTACH; Schema: public; Owner: -
--

ALTER TABLE ONLY public.moods ATTACH PARTITION public.moods_1 FOR VALUES WITH (modulus 2, remainder 1);


--
-- Name: möods 0; Type: TABLE ATTACH; Schema: public; Owner: -
--

ALTER TABLE ONLY public.moods ATTACH PARTITION public."möods 0" FOR VALUES WITH (modulus 2, remainder 0);


--
-- Data for Name: moods_1; Type: TABLE DATA; Schema: public; Owner: -
--

-- load via partition root public.moods

COPY public.moods (mood, "größe") FROM stdin;
a	Köln
c	
\.


--
-- Data for Name: möods 0; Type: TABLE DATA; Schema: public; Owner: -
--

-- load via partition root public.moods

COPY public.moods (mood, "größe") FROM stdin;
b	\N
\.


--
-- Name: moods moods_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.moods
    ADD CONSTRAINT moods_pkey PRIMARY KEY (mood);


--
-- Name: moods_1 moods_1_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.moods_1
    ADD CONSTRAINT moods_1_pkey PRIMARY KEY (mood);


--
-- Name: möods 0 möods 0_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public."möods 0"
    ADD CONSTRAINT "möods 0_pkey" PRIMARY KEY (mood);


--
-- Name: moods_1_pkey; Type: INDEX ATTACH; Schema: public; Owner: -
--

ALTER INDEX public.moods_pkey ATTACH PARTITION public.moods_1_pkey;


--
-- Name: möods 0_pkey; Type: INDEX ATTACH; Schema: public; Owner: -
--

ALTER INDEX public.moods_pkey ATTACH PARTITION public."möods 0_pkey";


--
-- PostgreSQL database dump complete
--

\unrestrict adoBkW87xNeGEXmcYhV0Hc4pJrPLhB0lACexO7nxtC2YEErsOQo8bVHhJfnka5L

