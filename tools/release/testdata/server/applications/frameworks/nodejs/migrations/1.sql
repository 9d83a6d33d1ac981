CREATE TABLE notes (name, text);
CREATE TABLE jobs (name);
CREATE TABLE results (name);
CREATE TABLE cache (key);
