CREATE TABLE stock (item text PRIMARY KEY, count int CHECK (count >= 0));
CREATE TABLE orders (
  id serial PRIMARY KEY,
  account text NOT NULL,
  execution text NOT NULL,
  item text REFERENCES stock, -- NULL marks a key that was cancelled.
  UNIQUE (account, execution)
);
INSERT INTO stock VALUES ('boots', 5);
