"""Jobs that read and write files."""

import json
import zipfile

from .bench import Bench, expect, job
from .documents import document, node, reader, readings, writer


@job(50_000, "rows")
def xml(bench: Bench, size: int) -> None:
    """XMLParser with `rows`, beside ElementTree."""
    bench.write(
        "in.xml",
        "<Log>"
        + "".join(
            '<R id="{id}"><M>{machine}</M><At>{at}</At><C>{celsius}</C></R>\n'.format(**r) for r in readings(size)
        )
        + "</Log>",
    )
    bench.run(
        document(
            read=node("FileReader", file_path="in.xml"),
            parse=node("XMLParser", "read", rows="Log/R"),
            write=writer("parse"),
        ),
        "write.rows_written",
    )
    bench.python("""
        import xml.etree.ElementTree as tree
        for row in tree.parse('in.xml').getroot():
            emit({'@id': row.get('id')} | {cell.tag: cell.text for cell in row})""")
    bench.same()


@job(30_000, "rows")
def excel(bench: Bench, size: int) -> None:
    """CSVReader on a workbook, beside zipfile and ElementTree."""

    def cell(value: object, place: str) -> str:
        return (
            f'<c r="{place}" t="inlineStr"><is><t>{value}</t></is></c>'
            if isinstance(value, str)
            else f'<c r="{place}"><v>{value}</v></c>'
        )

    rows = [("id", "machine", "celsius"), *((r["id"], r["machine"], r["celsius"]) for r in readings(size))]
    sheet = "".join(
        f'<row r="{y}">{"".join(cell(v, f"{x}{y}") for x, v in zip("ABC", row))}</row>' for y, row in enumerate(rows, 1)
    )
    schemas = "http://schemas.openxmlformats.org"
    kinds, main = f"{schemas}/officeDocument/2006/relationships", f'xmlns="{schemas}/spreadsheetml/2006/main"'
    link = (
        f'<Relationships xmlns="{schemas}/package/2006/relationships">'
        f'<Relationship Id="r1" Type="{kinds}/%s" Target="%s"/></Relationships>'
    )
    with zipfile.ZipFile(bench.folder / "in.xlsx", "w", zipfile.ZIP_DEFLATED, compresslevel=1) as book:
        book.writestr("[Content_Types].xml", f'<Types xmlns="{schemas}/package/2006/content-types"/>')
        book.writestr("_rels/.rels", link % ("officeDocument", "xl/workbook.xml"))
        book.writestr("xl/_rels/workbook.xml.rels", link % ("worksheet", "worksheets/sheet1.xml"))
        book.writestr(
            "xl/workbook.xml",
            f'<workbook {main} xmlns:r="{kinds}"><sheets><sheet name="S" sheetId="1" r:id="r1"/></sheets></workbook>',
        )
        book.writestr("xl/worksheets/sheet1.xml", f"<worksheet {main}><sheetData>{sheet}</sheetData></worksheet>")
    bench.run(
        document(read=node("CSVReader", file_path="in.xlsx", infer_types=True), write=writer("read")),
        "write.rows_written",
    )
    bench.python("""
        import xml.etree.ElementTree as tree, zipfile
        sheet = tree.parse(zipfile.ZipFile('in.xlsx').open('xl/worksheets/sheet1.xml')).getroot()[0]
        names, *rows = [[''.join(cell.itertext()) for cell in row] for row in sheet]
        for id, machine, celsius in rows: emit(dict(zip(names, (int(id), machine, float(celsius)))))""")
    bench.same()


@job(100_000, "rows")
def json_files(bench: Bench, size: int) -> None:
    """JSONReader, JSONWriter."""
    bench.write("in.json", list(readings(size)))
    bench.kailash(
        "run",
        bench.write(
            "job.json",
            document(
                read=node("JSONReader", file_path="in.json"), write=node("JSONWriter", "read", file_path="out.json")
            ),
        ),
        "--output",
        "write.file_path",
    )
    bench.python("out.write(json.dumps(json.load(open('in.json')), indent=2))")
    expect(json.loads(bench.text("out.json")) == json.loads(bench.text("expected.jsonl")), "another value")


@job(2_000, "files")
def small_files(bench: Bench, size: int) -> None:
    """A flow that writes a file for each item, beside a script that syncs and renames each."""
    bench.lines(readings(size))
    bench.flow(
        document(
            read=reader(),
            write=node(
                "TextWriter", "read", file_path="ours/{{ id }}.txt", text="at {{ at }}", create_directories=True
            ),
        )
    )
    bench.python("""
        import os
        os.mkdir('theirs')
        for item in items():
            with open('theirs/new', 'w') as file: file.write(f"at {item['at']}"); file.flush(); os.fsync(file)
            os.rename('theirs/new', f"theirs/{item['id']}.txt")""")
    expect(all(bench.text(f"ours/{k}.txt") == bench.text(f"theirs/{k}.txt") for k in range(size)), "another file")


@job(50_000, "items")
def append_text(bench: Bench, size: int) -> None:
    """A flow that appends a line for each item with TextWriter."""
    bench.lines(readings(size))
    bench.flow(
        document(
            read=reader(), write=node("TextWriter", "read", file_path="out.jsonl", text="[{{ id }}]\n", append=True)
        )
    )
    bench.python("for item in items(): emit([item['id']])")
    bench.same()


@job(5_000, "files")
def read_files(bench: Bench, size: int) -> None:
    """A flow that reads the file that each item names."""
    bench.lines({"id": k} for k in range(size))
    for reading in readings(size):
        bench.write(f"parts/{reading['id']}.json", reading)
    bench.flow(
        document(read=reader(), part=node("JSONReader", "read", file_path="parts/{{ id }}.json"), write=writer("part"))
    )
    bench.python("""for item in items(): emit(json.load(open(f"parts/{item['id']}.json")))""")
    bench.same()


@job(100_000, "rows")
def csv_flow(bench: Bench, size: int) -> None:
    """A flow from CSVReader through a Filter to CSVWriter."""
    bench.table(readings(size))
    hot = node("Filter", "read", condition="celsius > 50")
    bench.flow(
        document(
            read=node("CSVReader", file_path="in.csv"), hot=hot, write=node("CSVWriter", "hot", file_path="out.csv")
        )
    )
    bench.python("""
        import csv
        rows = csv.DictReader(open('in.csv'))
        table = csv.DictWriter(out, rows.fieldnames); table.writeheader()
        table.writerows(row for row in rows if float(row['celsius']) > 50)""")
    expect(bench.text("out.csv").split() == bench.text("expected.jsonl").split(), "other rows")


@job(100_000, "items")
def log(bench: Bench, size: int) -> None:
    """A flow into JSONLinesLog."""
    bench.lines(readings(size))
    bench.flow(document(read=reader(), log=node("JSONLinesLog", "read", folder="log")))
    bench.python("for item in items(): emit(item)")
    expect(bench.values("log/00000001.jsonl") == bench.values("expected.jsonl"), "other lines")
