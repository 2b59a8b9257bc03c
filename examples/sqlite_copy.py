"""Keep a copy of every change in SQLite, one table for each kind. Stop or kill it at any time, and start it again.

Set QAEXCHANGE_TOKEN to an API key. A trader's copy has their own accounts, and a risk manager's has all.
"""

import argparse
import os
import sqlite3
from decimal import Decimal

from qaexchange import SyncClient

NODES = os.environ.get("QAEXCHANGE_URLS", "http://127.0.0.1:8101 http://127.0.0.1:8102 http://127.0.0.1:8103").split()
sqlite3.register_adapter(Decimal, str)  # a float would round money


def store(db: sqlite3.Connection, change: dict) -> None:
    table = change.pop("table")
    db.execute(f'CREATE TABLE IF NOT EXISTS "{table}" (log_index, seq, PRIMARY KEY (log_index, seq))')
    columns = {name for (name,) in db.execute("SELECT name FROM pragma_table_info(?)", [table])}
    for name in change:
        if name not in columns:  # a later release may add columns
            db.execute(f'ALTER TABLE "{table}" ADD COLUMN "{name}"')
    names = ", ".join(f'"{name}"' for name in change)
    db.execute(f'INSERT INTO "{table}" ({names}) VALUES ({", ".join("?" * len(change))})', list(change.values()))  # noqa: S608


def main(urls: list[str], token: str, path: str, follow: bool) -> None:
    db = sqlite3.connect(path)
    db.execute("CREATE TABLE IF NOT EXISTS progress AS SELECT '' AS cursor")
    (cursor,) = db.execute("SELECT cursor FROM progress").fetchone()
    with SyncClient(urls, timeout_s=30) as client:
        client.use_token(token)
        for page in client.iter_changes(cursor, follow=follow):
            with db:  # one transaction, so the cursor and the rows always agree
                db.execute("UPDATE progress SET cursor = ?", [page.cursor])
                for change in page.changes:
                    store(db, change)
    db.close()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("path", nargs="?", default="changes.db", help="the SQLite file")
    parser.add_argument("--url", nargs="+", default=NODES, help="addresses of the nodes")
    parser.add_argument("--follow", action="store_true", help="keep waiting for new changes")
    args = parser.parse_args()
    token = os.environ.get("QAEXCHANGE_TOKEN") or parser.error("set QAEXCHANGE_TOKEN to an API key")
    main(args.url, token, args.path, args.follow)
