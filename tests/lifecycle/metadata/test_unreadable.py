"""A file that `load` could not read is not overwritten without an explicit call."""

import pytest
import trio

from lifecycle import (
    EnvelopeCorrupt,
    FormatTooNew,
    MetadataWrite,
    MetadataWriteFailed,
    MetadataWriter,
    OperationalError,
    open_runtime,
    seal_envelope,
)

WHOLE = seal_envelope(500, b"offsets")


@pytest.mark.parametrize("content", [b"", WHOLE[:-2], WHOLE.replace(b"1", b"2", 1)], ids=["empty", "cut", "newer"])
@pytest.mark.parametrize("recovery", ["allow", "repair", "remove"])
async def test_unreadable_file_is_kept_until_recovery(tmp_path, content, recovery):
    target = tmp_path / "file"
    target.write_bytes(content)
    async with open_runtime() as context:
        first = MetadataWriter.of(context, "first")
        queued = first.submit_next("r", target, b"early")
        with pytest.raises((EnvelopeCorrupt, FormatTooNew)):
            await first.load("r", target)
        first.start(context.group)
        with pytest.raises(MetadataWriteFailed):
            await queued.durable()
        await first.shutdown()
        assert first.retire("r") == "reconciliation_required"

        writer = MetadataWriter.of(context, "successor")
        writer.start(context.group)
        with pytest.raises(OperationalError, match="allow_overwrite"):
            writer.submit_next("r", target, b"defaults")
        assert target.read_bytes() == content
        if recovery == "allow":
            assert (writer.allow_overwrite("r"), writer.allow_overwrite("r")) == (True, False)
        else:
            target.unlink()
            if recovery == "repair":
                target.write_bytes(WHOLE)
            await writer.load("r", target)
        await writer.submit_next("r", target, b"new").durable()
        assert (await writer.load("r", target)).data == b"new"


async def test_load_that_timed_out_protects_the_file(tmp_path):
    async with open_runtime() as context:
        writer = MetadataWriter.of(context, "metadata")
        with trio.move_on_after(0):
            await writer.load("r", tmp_path / "file")
        with pytest.raises(OperationalError, match="Refusing to overwrite"):
            writer.submit_next("r", tmp_path / "file", b"defaults")


async def test_corrupted_generation_can_be_written_again(tmp_path):
    request = MetadataWrite("r", 500, tmp_path / "file", b"offsets")
    async with open_runtime() as context:
        writer = MetadataWriter.of(context, "metadata")
        writer.start(context.group)
        await writer.submit(request).durable()
        request.target.write_bytes(b"")
        with pytest.raises(EnvelopeCorrupt):
            await writer.load("r", request.target)
        writer.allow_overwrite("r")
        await writer.submit(request).durable()
    assert request.target.read_bytes() == WHOLE
