--
-- PostgreSQL database dump
--

\restrict NubPxqzKkyc4xoWvGEgai9hMdbN7Pa3tg9go8CUIs4eBX65QoyJmmorRCfW6k4x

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
-- Data for Name: cities; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.cities VALUES ('Ulm', 126000);


--
-- Name: cities cities_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.cities
    ADD CONSTRAINT cities_pkey PRIMARY KEY (name);


--
-- PostgreSQL database dump complete
--

\unrestrict NubPxqzKkyc4xoWvGEgai9hMdbN7Pa3tg9go8CUIs4eBX65QoyJmmorRCfW6k4x

