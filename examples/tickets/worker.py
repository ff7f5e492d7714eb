"""Sends the mails of the ticketing service, until it is interrupted."""

import contextlib
import signal

from locuskv import Job, Locus


def send(job: Job) -> None:
    """Prints a mail in place of sending it.

    If this fails or the worker dies, the job is delivered again. So a real worker would give job.id to its mail service
    as an idempotency key.
    """
    print(job.text, flush=True)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # finish the current mail, as after Ctrl-C
    with contextlib.suppress(KeyboardInterrupt), Locus() as db:  # reads LOCUS_URL and LOCUS_TOKEN
        db.queue("mail", keyspace="theatres").work(send)
