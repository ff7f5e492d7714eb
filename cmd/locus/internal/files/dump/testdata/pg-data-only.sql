--
-- PostgreSQL database dump
--

\restrict E8x6p7Dine90J5qk8O0tMZhphPekJ4h5eksdsiYkDpPJVuxNWRtPU6idN4xkcAQ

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
-- Data for Name: cities; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.cities (name, people) FROM stdin;
Ulm	126000
\.


--
-- PostgreSQL database dump complete
--

\unrestrict E8x6p7Dine90J5qk8O0tMZhphPekJ4h5eksdsiYkDpPJVuxNWRtPU6idN4xkcAQ

