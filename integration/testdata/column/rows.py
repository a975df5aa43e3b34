"""The application of TestColumnByThePage. column.py is the manual's column type."""

import subprocess
import sys

from column import EncryptedIBAN, envelope
from sqlalchemy import Column, Integer, create_engine, text
from sqlalchemy.orm import Session, declarative_base

Base = declarative_base()
VALUES = ["", "DE89 3704 ä", "x" * 5000]


class Order(Base):
    __tablename__ = "orders"
    id = Column(Integer, primary_key=True)
    iban = Column("ciphertext", EncryptedIBAN)


def others(operation, data):
    commands = [["node", "envelope.mjs", operation],
                ["./aead", operation, "envelope", "alias/app", b"orders.iban".hex()]]
    return [subprocess.run(command, input=data, stdout=subprocess.PIPE, check=True).stdout for command in commands]


engine = create_engine("sqlite:///shop.db")
Base.metadata.create_all(engine)
with Session(engine) as db:
    if sys.argv[1] == "write":
        db.add(Order(id=0, iban=None))
        for value in VALUES:
            db.add(Order(iban=value))
            db.flush()
            for stored in others("encrypt", value.encode()):
                db.execute(text("INSERT INTO orders (ciphertext) VALUES (:stored)"), {"stored": stored})
        db.commit()
    else:
        want = [value for value in VALUES for _ in range(3)]
        assert [order.iban for order in db.query(Order).order_by(Order.id)] == [None, *want]

        rows = db.execute(text("SELECT ciphertext FROM orders WHERE id > 0 ORDER BY id")).scalars().all()
        assert envelope.decrypt_batch((row, b"orders.iban") for row in rows) == [value.encode() for value in want]
        for row, value in zip(rows, want):
            assert others("decrypt", row) == [value.encode()] * 2
            assert row[23 - 1:][:4] == b"\0\0\0\2", "the manual's position of the version"
        print(len(rows), "rows in 3 languages")
