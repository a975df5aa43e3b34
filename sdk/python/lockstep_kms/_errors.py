"""The errors of calls and batches."""

from typing import Any

MAY_LAST = ("conflict", "custom_key_store_failed", "issuer_unreachable")  # These get three attempts.


class Error(Exception):
    """A failed call. status and request_id are None if there was no response."""

    __module__ = "lockstep_kms"  # Tracebacks and pickles name the public module.

    def __init__(self, code: str, message: str, status: int | None = None, request_id: str | None = None) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message
        self.status = status
        self.request_id = request_id
        self.reason: str | None = None
        self.retry_after = 0.0
        self.idempotency_key: str | None = None  # set with outcome_unknown

    def __str__(self) -> str:
        details = [self.code, self.status and f"status {self.status}", self.request_id and f"request {self.request_id}"]
        return f"{self.message} ({', '.join(str(detail) for detail in details if detail)})"


class BatchError(Error):
    """Some items of a batch failed. code is that of the first, and results has each item's result or Error."""

    __module__ = "lockstep_kms"

    results: list[Any]


def is_retryable(error: Error) -> bool:
    return error.code in ("unavailable", "throttled", *MAY_LAST) or (error.status or 0) >= 500


def all_succeeded(results: list[Any]) -> list[Any]:
    failed = [index for index, result in enumerate(results) if isinstance(result, Error)]
    if failed:
        first = results[failed[0]]
        error = BatchError(first.code, f"{len(failed)} of {len(results)} items failed. "
                                       f"Item {failed[0]}: {first.message}")
        error.results = results
        raise error
    return results
