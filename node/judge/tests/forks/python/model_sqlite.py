#: outputs *
import sqlite3
connection = sqlite3.connect("data.db")
connection.execute("PRAGMA journal_mode=WAL")
connection.execute("CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT)")
connection.executemany("INSERT INTO t (name) VALUES (?)", [("a",), ("b",)])
connection.commit()
print(connection.execute("SELECT * FROM t").fetchall())
