CREATE TABLE hot (
  key         uuid PRIMARY KEY,
  device      text NOT NULL,
  temperature double precision NOT NULL,
  at          timestamptz NOT NULL
);
GRANT INSERT ON hot TO mqtt;
