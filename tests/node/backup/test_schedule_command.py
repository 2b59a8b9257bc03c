"""`backup schedule` edits `cluster.toml` however an editor has saved it."""

from node.host.config.loader import load_config


async def test_a_file_from_notepad_is_edited(config, command):
    text = config.path.read_text("utf-8")
    config.path.write_bytes(text.replace("\n", "\r\n").encode("utf-8-sig"))
    status, output = await command("backup", "schedule", "--keep", "3")
    assert status == 0, output
    assert load_config(config.path).backup.keep_last == 3
