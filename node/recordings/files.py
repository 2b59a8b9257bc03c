"""Finds files of market data and opens them, whatever their compression and text encoding."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import re
import shutil
import tempfile
import zipfile
import zlib
from collections.abc import Iterable, Iterator
from compression import zstd
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import IO, Any, Final, NamedTuple

from api.operations.tables import encodings
from node.recordings import contracts, workbooks
from node.recordings.errors import RecordingError

FILES_MAX: Final = 100_000
SNIFFED_BYTES: Final = 65_536
SUFFIXES: Final = (".csv", ".tsv", ".txt", ".parquet", ".pq")
OTHER_SUFFIXES: Final = (".xlsx", ".feather", ".arrow")  # searched for only where there are no other data files
COMPRESSED_SUFFIXES: Final = (".gz", ".xz", ".bz2", ".zst", ".zip")
READ_ERRORS: Final = (OSError, EOFError, lzma.LZMAError, zlib.error, zipfile.BadZipFile, zstd.ZstdError)
_DECOMPRESSORS: Final[dict[bytes, Any]] = {
    b"\x1f\x8b": gzip.open,
    b"\xfd7zXZ\0": lzma.open,
    b"BZh": bz2.open,
    b"\x28\xb5\x2f\xfd": zstd.open,
}
_UNSUPPORTED: Final = {
    b"\xd0\xcf\x11\xe0": "this is an old or an encrypted workbook; save it as .xlsx without a password, or as CSV",
    b"FEA1": "this is a Feather file of version 1; save it as version 2, or as Parquet",
    b"Rar!": "this is a RAR archive; extract it first",
    b"7z\xbc\xaf": "this is a 7z archive; extract it first",
    b"\x89HDF": "this is an HDF5 file; export it as CSV or Parquet",
}
_ZERO_BLOCK: Final = re.compile(rb"(?:\0\0){4,}")  # left by a recorder that crashed; the reader skips it


class Source(NamedTuple):
    """A market data file on disk or inside a zip file, or a sheet of a workbook."""

    path: Path
    member: str
    size: int  # bytes on disk
    sheet: bool = False  # `member` names a sheet of a workbook
    content: bytes = b""  # of a data frame, which is not on disk

    @property
    def name(self) -> str:
        return f"{self.path}/{self.member}" if self.member else str(self.path)

    @property
    def stem(self) -> str:
        """The file's name without its directory and without suffixes such as .csv and .gz. A sheet's name counts
        only if it is a contract's code.
        """
        named = self.member and not (self.sheet and contracts.identify(self.member) is None)
        name = Path(self.member if named else self.path).name
        while (suffix := Path(name).suffix).lower() in (*SUFFIXES, *OTHER_SUFFIXES, *COMPRESSED_SUFFIXES):
            name = name.removesuffix(suffix)
        return name


class Opened(NamedTuple):
    """An open market data file: its decompressed content and its encoding."""

    data: IO[bytes]  # decompressed
    encoding: str  # of the text, or "parquet" or "feather"
    stored: IO[bytes]  # the file on disk, whose position shows the progress
    is_frame: bool = False


def find(paths: Iterable[Path | str | Source]) -> list[Source]:
    """List the market data files at the given paths, searching inside directories and zip files. Raises
    RecordingError.
    """
    found: dict[tuple[Path, str], Source] = {}
    for given in paths:
        if isinstance(given, Source):
            found[given.path, str(len(found))] = given
            continue
        path = Path(given)
        try:
            files = [path / one for one in _data_files([one.relative_to(path) for one in _files_in(path)])]
            if path.is_dir() and not files:
                kinds = ", ".join(SUFFIXES + OTHER_SUFFIXES)
                raise RecordingError(f"the directory has no {kinds} or compressed files", str(path))
            for file in files or [path]:
                found |= {(file.resolve(), source.member): source for source in _members(file)}
                if len(found) > FILES_MAX:
                    raise RecordingError(f"found more than {FILES_MAX:,} data files; give fewer at a time", str(path))
        except READ_ERRORS as error:
            raise unreadable(str(getattr(error, "filename", None) or path), error) from None
    return list(found.values())


def _files_in(directory: Path) -> list[Path]:
    return sorted(one for one in directory.rglob("*") if one.is_file())


def _data_files(relative: list[Path]) -> list[Path]:
    """Choose the data files of a directory. A workbook beside other data files is more often a copy or a list of
    contracts.
    """
    return [one for one in relative if _has_data(one)] or [one for one in relative if _has_data(one, OTHER_SUFFIXES)]


def _has_data(relative: Path, suffixes: tuple[str, ...] = SUFFIXES + COMPRESSED_SUFFIXES) -> bool:
    hidden = any(part.startswith((".", "__MACOSX", "~$")) for part in relative.parts)  # ~$: Excel's lock file
    return not hidden and relative.stem.lower() != "readme" and relative.suffix.lower() in suffixes


def _members(path: Path) -> list[Source]:
    size = path.stat().st_size
    if not path.is_file():
        raise RecordingError("this is not a regular file; save the data to a file first", str(path))
    with path.open("rb") as file:
        if file.read(4) != b"PK\x03\x04":
            return [Source(path, "", size)]
        members = zipfile.ZipFile(file).infolist()
    if any(member.filename == "xl/workbook.xml" for member in members):
        sheets = workbooks.sheets(path)
        return [Source(path, sheet, size // len(sheets), sheet=True) for sheet in sheets]
    if any(member.filename in ("xl/workbook.bin", "content.xml") for member in members):
        raise RecordingError("this kind of workbook cannot be read; save it as .xlsx or CSV", str(path))
    found = [Source(path, one.filename, one.compress_size) for one in members if _has_data(Path(one.filename))]
    if not found:
        raise RecordingError(f"the zip file has no {', '.join(SUFFIXES)} files", str(path))
    return sorted(found)


def unreadable(name: str, error: Exception) -> RecordingError:
    """Return the error for a file that cannot be opened or decompressed."""
    if isinstance(error, OSError) and error.strerror:
        return RecordingError(error.strerror, name)
    return RecordingError(f"the file is damaged or incomplete: {error}", name)


@contextmanager
def opened(source: Source) -> Iterator[Opened]:
    """Open a market data file, detecting its compression and encoding from the content. Raises RecordingError and
    READ_ERRORS.
    """
    with ExitStack() as stack:
        content: Any = io.BytesIO(source.content)
        stored = stack.enter_context(io.BufferedReader(content) if source.content else source.path.open("rb"))
        data: Any = stored
        if source.sheet:
            data = stack.enter_context(workbooks.as_csv(source.path, source.member))
        elif source.member:
            try:
                data = stack.enter_context(zipfile.ZipFile(stored).open(source.member))
            except RuntimeError as error:  # encrypted, or compressed by an unknown method
                raise RecordingError(f"{error}; extract the zip file first", source.name) from None
        for magic, decompress in _DECOMPRESSORS.items():
            if data.peek(8).startswith(magic):
                data = stack.enter_context(decompress(data))
                break
        data = io.BufferedReader(data, SNIFFED_BYTES)
        encoding = _encoding(source, data.peek(SNIFFED_BYTES))
        if encoding in ("parquet", "feather") and not data.seekable():  # these formats are read from their end
            packed, data = data, stack.enter_context(tempfile.TemporaryFile())
            shutil.copyfileobj(packed, data)
            data.seek(0)
        yield Opened(data, encoding, stored, is_frame=bool(source.content))


def _encoding(source: Source, head: bytes) -> str:
    if head.startswith(b"PAR1"):
        return "parquet"
    if head.startswith(b"ARROW1"):
        return "feather"
    for magic, problem in _UNSUPPORTED.items():
        if head.startswith(magic):
            raise RecordingError(problem, source.name)
    if head[257:262] == b"ustar":
        raise RecordingError("this is a tar archive; extract it first", source.name)
    content = _ZERO_BLOCK.sub(b"", head)
    encoding = encodings.detect(content)
    if "\0" in content[:1_024].decode(encoding, "ignore"):
        raise RecordingError("this is a binary file; export the data as CSV or Parquet", source.name)
    return encoding
