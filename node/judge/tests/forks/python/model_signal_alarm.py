import signal
def on_alarm(number, frame):
    raise TimeoutError(f"signal {number}")
signal.signal(signal.SIGALRM, on_alarm)
try:
    signal.setitimer(signal.ITIMER_REAL, 0.05)
    while True:
        pass
except TimeoutError as error:
    print(error)
