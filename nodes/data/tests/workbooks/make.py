#!/usr/bin/env python3
"""Writes the same sheets with three libraries: pip install openpyxl odfpy xlwt."""

import datetime as dt
import os

import openpyxl
import xlwt
from odf import opendocument, table, text

# A cover sheet, a title of two lines, and a table that begins in column B.
SHEETS = {
    "Cover": [["Exported from the shop"]],
    "Orders": [
        [],
        [None, "Orders of March\nDresden"],
        [],
        [None, "zip", "note", "kg", "sum", "paid", "due", "start"],
        [None, "01067", 'two\nlines, "quoted"', 1.234, 0.1 + 0.2, True, dt.date(2026, 3, 2), dt.time(8, 30)],
        [None, "10115", "Zoë", 2.345, 12, False, dt.datetime(2026, 3, 13, 12, 30), dt.time(17, 0, 5)],
        [],
        [None, "80331", None, 3.456, -7.5, True],
    ],
    "Mixed": [["kg", "price"], [1.234, "7,5"], [2.345, "8,25"]],
}


def write_xlsx(path):
    book = openpyxl.Workbook()
    book.remove(book.active)
    for name, rows in {**SHEETS, "Formulas": [["a", "double"], [1, "=A2*2"]]}.items():
        sheet = book.create_sheet(name)
        for row in rows:
            sheet.append(row)
    book.save(path)


def write_xls(path):
    formats = {dt.date: "DD.MM.YYYY", dt.datetime: "DD.MM.YYYY hh:mm", dt.time: "hh:mm:ss"}
    book = xlwt.Workbook()
    for name, rows in SHEETS.items():
        sheet = book.add_sheet(name)
        for number, row in enumerate(rows):
            for column, value in enumerate(row):
                sheet.write(number, column, value, xlwt.easyxf(num_format_str=formats.get(type(value), "General")))
    book.save(path)


def ods_cell(value):
    if value is None:
        return table.TableCell()
    if isinstance(value, bool):
        return table.TableCell(valuetype="boolean", booleanvalue=value)
    if isinstance(value, dt.date):
        return table.TableCell(valuetype="date", datevalue=value.isoformat())
    if isinstance(value, dt.time):
        return table.TableCell(valuetype="time", timevalue=value.strftime("PT%HH%MM%SS"))
    if not isinstance(value, str):
        return table.TableCell(valuetype="float", value=value)
    cell = table.TableCell(valuetype="string")
    for line in value.split("\n"):
        cell.addElement(text.P(text=line))
    return cell


def write_ods(path):
    book = opendocument.OpenDocumentSpreadsheet()
    for name, rows in SHEETS.items():
        sheet = table.Table(name=name)
        for row in rows:
            cells = table.TableRow()
            for value in row or [None]:
                cells.addElement(ods_cell(value))
            sheet.addElement(cells)
        # LibreOffice fills a formatted sheet up to its last row and column in this way.
        rest = table.TableRow(numberrowsrepeated=1_048_000)
        rest.addElement(table.TableCell(numbercolumnsrepeated=16_384))
        sheet.addElement(rest)
        book.spreadsheet.addElement(sheet)
    book.save(path)


os.chdir(os.path.dirname(os.path.abspath(__file__)))
write_xlsx("orders.xlsx")
write_xls("orders.xls")
write_ods("orders.ods")
