"""The client of Locus, a distributed ordered key-value store. Begin with Locus, or with AsyncLocus for asyncio.

Both fail over between nodes, and repeat writes under an idempotency key, so that each takes effect once.
"""

from . import tuples
from ._async.app import AsyncApp
from ._async.client import AsyncLocus
from ._async.keyspace import AsyncKeyspace, AsyncSource
from ._async.lock import AsyncLease, AsyncLock
from ._async.queue import AsyncJob, AsyncQueue
from ._async.table import AsyncReadRecords, AsyncRecords, AsyncTable
from ._async.transaction import AsyncTransaction, AsyncTransactionKeyspace
from ._async.view import AsyncReadKeyspace, AsyncView
from ._async.watch import AsyncSubscription, AsyncWatch
from ._json import dumps, loads
from ._models import Change, Entry, Index, Page, QueueCounts
from ._query import Join, Query, QueryResult, from_pandas
from ._sync.app import App
from ._sync.client import Locus
from ._sync.keyspace import Keyspace, Source
from ._sync.lock import Lease, Lock
from ._sync.queue import Job, Queue
from ._sync.table import ReadRecords, Records, Table
from ._sync.transaction import Transaction, TransactionKeyspace
from ._sync.view import ReadKeyspace, View
from ._sync.watch import Subscription, Watch
from ._wire import Duration, Key, Value
from .errors import (
    AuthError,
    ConditionFailedError,
    ConflictError,
    DuplicateError,
    FunctionError,
    InvalidRequestError,
    LockedError,
    LocusError,
    NotFoundError,
    NotOwnerError,
    OutcomeUnknownError,
    ResultNotKeptError,
    UnavailableError,
)

__all__ = [
    "App", "AsyncApp", "AsyncJob", "AsyncKeyspace", "AsyncLease", "AsyncLock", "AsyncLocus", "AsyncQueue",
    "AsyncReadKeyspace", "AsyncReadRecords", "AsyncRecords", "AsyncSource", "AsyncSubscription", "AsyncTable",
    "AsyncTransaction", "AsyncTransactionKeyspace", "AsyncView", "AsyncWatch", "AuthError", "Change",
    "ConditionFailedError", "ConflictError", "DuplicateError", "Duration", "Entry", "FunctionError", "Index",
    "InvalidRequestError", "Job", "Join", "Key", "Keyspace", "Lease", "Lock", "LockedError", "Locus", "LocusError",
    "NotFoundError", "NotOwnerError", "OutcomeUnknownError", "Page", "Query", "QueryResult", "Queue", "QueueCounts",
    "ReadKeyspace", "ReadRecords", "Records", "ResultNotKeptError", "Source", "Subscription", "Table", "Transaction",
    "TransactionKeyspace", "UnavailableError", "Value", "View", "Watch", "dumps", "from_pandas", "loads", "tuples",
]  # fmt: skip
