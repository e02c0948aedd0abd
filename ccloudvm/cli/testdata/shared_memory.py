"""Uses SQLite in WAL mode from several processes, and a shared mapping, in the working directory."""
import mmap
import multiprocessing
import sqlite3
from contextlib import closing


def insert(rows: int) -> None:
    with closing(sqlite3.connect("shared.db", timeout=600, isolation_level=None)) as db:
        for _ in range(rows):
            db.execute("INSERT INTO counts SELECT count(*) FROM counts")


with closing(sqlite3.connect("shared.db")) as db:
    print(*db.execute("PRAGMA journal_mode=WAL").fetchone())
    db.execute("CREATE TABLE counts (n PRIMARY KEY)")
with multiprocessing.Pool(3) as pool:
    pool.map(insert, [30] * 3)
with closing(sqlite3.connect("shared.db")) as db:
    print(*db.execute("SELECT count(*) FROM counts").fetchone())
    print(*db.execute("PRAGMA integrity_check").fetchone())
with open("mapped", "r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
    memory[:5] = b"guest"
