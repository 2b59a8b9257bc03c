"""Access to the default `cluster.toml` that ships with the package."""

from __future__ import annotations

from pathlib import Path

from node.host.errors import ConfigError

_HERE = Path(__file__).resolve().parents[2]


def path() -> Path:
    """Return the path of the default `cluster.toml`: in the `node` package of a wheel, or at the root of a checkout."""
    packed = _HERE / "cluster.toml"
    return packed if packed.exists() else _HERE.parent / "cluster.toml"


def write(target: Path, text: str | None = None) -> bool:
    """Write the default `cluster.toml`, or `text`, to `target` and return True, or return False if `target` exists.

    Raises ConfigError if `target` cannot be written.
    """
    content = path().read_bytes() if text is None else text.encode()
    try:
        with target.open("xb") as file:
            file.write(content)
    except FileExistsError:
        return False
    except OSError as error:
        raise ConfigError(
            f"{target}: cannot be written: {error.strerror or error}; start in another directory"
        ) from error
    return True
