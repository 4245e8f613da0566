"""Incremental parsing of a client's byte stream."""

from typing import Final, final

from ._commands import BAD_FORMAT, EXPECTED_CRLF, JOB_TOO_BIG, Put, Refused, RefusedPut
from ._lines import PutHeader, read_line
lazy from ._commands import Command

LONGEST_LINE: Final = 224
"""The maximum length of a command line in bytes, including CRLF."""

MAX_JOB_SIZE: Final = 65535
"""The default maximum size of a job body in bytes."""

SHORT_INPUT: Final = 4096
"""Bytes up to which input is first tried as a single command, which costs one more copy."""

HEADER_CACHE_SIZE: Final = 32
"""The number of parsed `put` lines to cache. A client typically repeats a few."""


@final
class CommandParser:
    """An incremental, sans-I/O parser for one connection.

    It recovers from invalid input as beanstalkd does: an overlong line is one error, an oversized body is read and
    discarded, and the body after a malformed `put` line is parsed as commands. It buffers at most one body of
    `max_job_size` bytes and one partial line.
    """

    __slots__ = ("_body", "_header", "_headers", "_line", "_max_size", "_overlong", "missing")

    def __init__(self, max_job_size: int = MAX_JOB_SIZE) -> None:
        self._max_size = max_job_size
        self._line = b""
        """The incomplete command line."""
        self._overlong = False
        """Whether the current line is too long and is being discarded."""
        self._header: PutHeader | None = None
        """The `put` line of the body being read."""
        self._body = bytearray()
        self.missing: int = 0
        """The bytes still expected for the current job body, including CRLF. 0 between commands."""
        self._headers: dict[bytes, PutHeader] = {}

    @property
    def is_reading_job(self) -> bool:
        """Whether the parser is in the middle of a job body that is within the size limit."""
        return self.missing > 0 and self._header is not None and self._header.size <= self._max_size

    def receive(self, data: bytes | bytearray) -> list[Command]:
        """Consume `data` and return the commands that it completes, in order. Invalid input yields `Refused`."""
        if type(data) is not bytes:
            data = bytes(data)
        if self.missing or self._line or self._overlong or len(data) > SHORT_INPUT:
            return self._receive_any(data)
        # A client that does not pipeline sends exactly one command, which needs no loop and no buffer.
        line, crlf, rest = data.partition(b"\r\n")
        if rest:
            header = self._headers.get(line)
            if header is not None and rest[header.size :] == crlf and header.size <= self._max_size:
                return [Put(header.priority, header.delay, header.ttr, rest[:-2])]
        elif crlf and len(data) <= LONGEST_LINE:
            command = read_line(line)
            if type(command) is not PutHeader:
                return [command]
        return self._receive_any(data)

    def _receive_any(self, data: bytes) -> list[Command]:
        commands: list[Command] = []
        if self.missing:
            data = self._receive_body(data, commands)
        if self._line:
            data = self._line + data
            self._line = b""
        at, headers = 0, self._headers
        while True:
            end = data.find(b"\r\n", at)
            if end < 0:
                self._buffer_line(data[at:] if at else data)
                return commands
            line = data[at:end]
            header = headers.get(line)
            if header is None or self._overlong:
                if self._overlong or end - at > LONGEST_LINE - 2:
                    self._overlong = False
                    command: Command | PutHeader = Refused(BAD_FORMAT)
                else:
                    command = read_line(line)
                    if isinstance(command, PutHeader) and not command.is_clean and command.size <= self._max_size:
                        command = RefusedPut(BAD_FORMAT)
                if not isinstance(command, PutHeader):
                    commands.append(command)
                    at = end + 2
                    continue
                header = self._cache_header(line, command)
            at = end + 2
            end = at + header.size
            if header.size > self._max_size or len(data) < end + 2:
                data, at = self._begin_body(header, data[at:], commands), 0
            elif data.startswith(b"\r\n", end):
                commands.append(Put(header.priority, header.delay, header.ttr, data[at:end]))
                at = end + 2
            else:
                commands.append(RefusedPut(EXPECTED_CRLF))
                at = end + 2

    def _cache_header(self, line: bytes, header: PutHeader) -> PutHeader:
        if len(self._headers) >= HEADER_CACHE_SIZE:
            self._headers.clear()
        self._headers[line] = header
        return header

    def _buffer_line(self, rest: bytes) -> None:
        """Buffer an incomplete line, or discard it if it is too long."""
        if self._overlong or len(rest) >= LONGEST_LINE:
            self._overlong = True
            rest = b"\r" if rest.endswith(b"\r") else b""  # may be the first half of CRLF
        self._line = rest

    def _begin_body(self, header: PutHeader, data: bytes, commands: list[Command]) -> bytes:
        self._header = header
        self.missing = header.size + 2
        return self._receive_body(data, commands)

    def _receive_body(self, data: bytes, commands: list[Command]) -> bytes:
        """Consume bytes of the job body and return the rest of `data`."""
        header, body = self._header, self._body
        assert header is not None
        taken = min(self.missing, len(data))
        self.missing -= taken
        is_too_big = header.size > self._max_size
        if not is_too_big:
            body += data[:taken]
        if self.missing:
            return b""
        self._header, self._body = None, bytearray()
        if is_too_big:
            commands.append(RefusedPut(JOB_TOO_BIG))
        elif body.endswith(b"\r\n"):
            del body[-2:]
            commands.append(Put(header.priority, header.delay, header.ttr, bytes(body)))
        else:
            commands.append(RefusedPut(EXPECTED_CRLF))
        return data[taken:]
