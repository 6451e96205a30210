"""Apache's multi-threaded C client, called through ctypes."""

import ctypes
import functools
import queue

from kazoo.exceptions import ConnectionLoss

from harness import zk
from harness.transports import Transport, c_build

WAIT_SECONDS = 60

_POINTER, _INT, _TEXT = ctypes.c_void_p, ctypes.c_int, ctypes.c_char_p
_WATCHER = ctypes.CFUNCTYPE(None, _POINTER, _INT, _INT, _TEXT, _POINTER)
_STAT_COMPLETION = ctypes.CFUNCTYPE(None, _INT, _POINTER, _POINTER)
_DATA_COMPLETION = ctypes.CFUNCTYPE(None, _INT, _POINTER, _INT, _POINTER, _POINTER)
_LIST_COMPLETION = ctypes.CFUNCTYPE(None, _INT, ctypes.POINTER(_INT), _POINTER)
_SESSION_EVENT, _DATA_CHANGED = -1, 3
_CONNECTING, _CONNECTED, _CONNECTION_LOSS, _LOG_ERRORS = 1, 3, -4, 1


@functools.cache
def _library(secure: bool) -> ctypes.CDLL:
    library = ctypes.CDLL(str(c_build("libzookeeper_tls.so")) if secure else "libzookeeper_mt.so.2")
    init = library.zookeeper_init_secure if secure else library.zookeeper_init
    init.restype = _POINTER
    library.zoo_set_debug_level(_LOG_ERRORS)
    return library


class CClient:
    """Requests are asynchronous. One thread delivers their completions and the events, in order.

    A reply has a label: the version that `set` creates, or the length of what a read returned."""

    def __init__(self, server: zk.Server, transport: Transport) -> None:
        self.calls: queue.Queue[tuple[str, int | None, int]] = queue.Queue()
        put = self.calls.put
        self.watcher = _WATCHER(lambda _, kind, state, *__: put(("event", kind, state)))
        self.on_stat = _STAT_COMPLETION(lambda error, _, tag: put(("reply", tag, error)))
        self.on_data = _DATA_COMPLETION(lambda error, _, size, *__: put(("reply", size, error)))
        self.on_list = _LIST_COMPLETION(
            lambda error, count, _: put(("reply", count[0] if count else None, error))
        )
        address, files = transport.address(server).encode(), transport.c_credentials()
        self.library = _library(files is not None)
        session = (self.watcher, transport.session_seconds * 1000, None, None, 0)
        if files is None:
            self.handle = _POINTER(self.library.zookeeper_init(address, *session))
        else:
            init = self.library.zookeeper_init_secure
            self.handle = _POINTER(init(address, files.encode(), *session))
        try:
            self._expect("event", _SESSION_EVENT, _CONNECTED)
        except BaseException:
            # Its threads would call the callbacks after they have been freed.
            self.close()
            raise

    def watch(self, path: str) -> None:
        assert self.library.zoo_aexists(self.handle, path.encode(), 1, self.on_stat, None) == 0

    def set(self, path: str, version: int) -> None:
        request = (path.encode(), b"x", 1, version)
        assert (
            self.library.zoo_aset(self.handle, *request, self.on_stat, _POINTER(version + 1)) == 0
        )

    def get(self, path: str) -> None:
        assert self.library.zoo_aget(self.handle, path.encode(), 0, self.on_data, None) == 0

    def get_children(self, path: str) -> None:
        request = (path.encode(), 0)
        assert self.library.zoo_aget_children(self.handle, *request, self.on_list, None) == 0

    def expect_reply(self, label: int | None = None) -> None:
        self._expect("reply", label, 0)

    def expect_change(self) -> None:
        self._expect("event", _DATA_CHANGED, _CONNECTED)

    def _expect(self, *call: object) -> None:
        try:
            got = self.calls.get(timeout=WAIT_SECONDS)
        except queue.Empty:
            raise AssertionError(f"The C client still waits for {call}") from None
        if got == ("event", _SESSION_EVENT, _CONNECTING) or got[2] == _CONNECTION_LOSS:
            raise ConnectionLoss(got)
        assert got == call

    def close(self) -> None:
        self.library.zookeeper_close(self.handle)
