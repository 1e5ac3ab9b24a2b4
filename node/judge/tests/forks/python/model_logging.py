import logging, logging.handlers, sys
logging.basicConfig(level=logging.INFO, format="%(levelname)s %(name)s %(message)s", stream=sys.stdout)
log = logging.getLogger(__name__)
log.info("started")
log.debug("hidden")
other = logging.getLogger("other")
other.addHandler(logging.handlers.MemoryHandler(100, target=logging.StreamHandler(sys.stdout)))
other.warning("buffered until the end")
try:
    1 / 0
except ZeroDivisionError:
    log.exception("caught")
record = log.makeRecord("n", 10, "f", 1, "m", (), None)
print(record.relativeCreated < 60_000, record.processName, record.threadName)
