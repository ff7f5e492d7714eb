-- pg_dump loads the partitions of a table that is hashed on an enum through their root.
CREATE TYPE mood AS ENUM ('a', 'b', 'c');
CREATE TABLE moods (mood mood PRIMARY KEY, "größe" text) PARTITION BY HASH (mood);
CREATE TABLE "möods 0" PARTITION OF moods FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE moods_1 PARTITION OF moods FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO moods VALUES ('a', 'Köln'), ('b', NULL), ('c', '');
