"""A small evaluator of Jinja2 expressions and templates, for the reference model.

It supports the operators, tests and filters that generate.py uses. It raises `Unsure` where the Jinja2 documentation
leaves the result unspecified.
"""

import functools
import re


class Fail(Exception):
    """A node fails."""


class Unsure(Exception):
    """The documentation does not specify the result."""


class _Undefined:
    def __repr__(self):
        return "undefined"

    def __bool__(self):
        raise Fail("a condition that has no value")


UNDEFINED = _Undefined()
TOKEN = re.compile(
    r"\s*(?:(\d+\.\d+(?:[eE][-+]?\d+)?|\d+)|('(?:\\.|[^'\\])*'|\"(?:\\.|[^\"\\])*\")|([A-Za-z_]\w*)|(//|\*\*|==|!=|<=|>=|[-+*/%~<>|.,:()\[\]{}]))"
)
ESCAPES = {"n": "\n", "t": "\t", "\\": "\\", "'": "'", '"': '"'}


def tokens(source):
    found, at = [], 0
    source = source.rstrip()
    while at < len(source):
        match = TOKEN.match(source, at)
        if not match:
            raise Unsure(f"unknown text in `{source}` at {at}")
        number, text, name, sign = match.groups()
        if number:
            found.append(("value", float(number) if "." in number else int(number)))
        elif text:
            found.append(("value", re.sub(r"\\(.)", lambda m: ESCAPES.get(m[1], m[0]), text[1:-1])))
        elif name:
            found.append(("name", name))
        else:
            found.append(("sign", sign))
        at = match.end()
    return found + [("end", None)]


@functools.lru_cache(10000)
def compiled(source):
    """A function from variables to the value of an expression, or to `UNDEFINED`."""
    return Parser(source).whole()


class Parser:
    """Compiles to functions from variables to a value, with Jinja2's operator precedence."""

    def __init__(self, source):
        self.tokens, self.at = tokens(source), 0

    def peek(self, *texts):
        kind, text = self.tokens[self.at]
        return kind in ("sign", "name") and text in texts

    def take(self, *texts):
        if self.peek(*texts):
            self.at += 1
            return self.tokens[self.at - 1][1]
        return None

    def want(self, text):
        if not self.take(text):
            raise Unsure(f"`{text}` is missing")

    def whole(self):
        parsed = self.conditional()
        if self.tokens[self.at][0] != "end":
            raise Unsure("text behind the expression")
        return parsed

    def conditional(self):
        first = self.either()
        while self.take("if"):
            test = self.either()
            other = self.conditional() if self.take("else") else lambda v: UNDEFINED
            first = lambda v, a=first, t=test, b=other: a(v) if truth(t(v)) else b(v)
        return first

    def either(self):
        left = self.both()
        while self.take("or"):
            right = self.both()
            left = lambda v, a=left, b=right: (lambda x: x if truth(x) else b(v))(logical(a(v)))
        return left

    def both(self):
        left = self.negated()
        while self.take("and"):
            right = self.negated()
            left = lambda v, a=left, b=right: (lambda x: b(v) if truth(x) else False if is_false_text(x) else x)(a(v))
        return left

    def negated(self):
        if self.take("not"):
            inner = self.negated()
            return lambda v: not truth(inner(v))
        return self.compared()

    def compared(self):
        first, rest = self.sum(), []
        while True:
            sign = self.take("==", "!=", "<=", ">=", "<", ">", "in")
            if not sign and self.peek("not") and self.tokens[self.at + 1] == ("name", "in"):
                self.at += 2
                sign = "not in"
            if not sign:
                break
            rest.append((sign, self.sum()))
        if not rest:
            return first

        def run(v):
            left = first(v)
            for sign, right in rest:
                right = right(v)
                if not compare(sign, left, right):
                    return False
                left = right
            return True

        return run

    def chain(self, inner, *signs):
        left = inner()
        while sign := self.take(*signs):
            right = inner()
            left = lambda v, s=sign, a=left, b=right: arithmetic(s, a(v), b(v))
        return left

    def sum(self):
        return self.chain(self.joined, "+", "-")

    def joined(self):
        return self.chain(self.product, "~")

    def product(self):
        return self.chain(self.power, "*", "/", "//", "%")

    def power(self):
        return self.chain(self.unary, "**")

    def unary(self, filtered=True):
        if self.take("-"):
            inner = self.unary(False)
            value = lambda v: arithmetic("-", 0, inner(v))
        else:
            value = self.primary()
        value = self.inside(value)
        return self.filtered(value) if filtered else value

    def primary(self):
        kind, text = self.tokens[self.at]
        self.at += 1
        if kind == "value":
            return lambda v: text
        if kind == "name":
            known = {"true": True, "True": True, "false": False, "False": False, "none": None, "None": None}
            if text in known:
                return lambda v: known[text]
            if text == "range" and self.take("("):
                arguments = self.arguments()
                return lambda v: list(range(*[a(v) for a in arguments]))
            return lambda v: v.get(text, UNDEFINED)
        if text == "(":
            inner = self.conditional()
            self.want(")")
            return inner
        if text == "[":
            items = self.listed("]", self.conditional)
            return lambda v: [item(v) for item in items]
        if text == "{":
            pairs = self.listed("}", self.pair)
            return lambda v: {key(v): value(v) for key, value in pairs}
        raise Unsure(f"unexpected `{text}`")

    def listed(self, end, one):
        found = []
        while not self.take(end):
            found.append(one())
            if not self.take(","):
                self.want(end)
                break
        return found

    def pair(self):
        key = self.conditional()
        self.want(":")
        return key, self.conditional()

    def arguments(self):
        return self.listed(")", self.conditional)

    def inside(self, value):
        while True:
            if self.take("."):
                kind, key = self.tokens[self.at]
                self.at += 1
                value = lambda v, a=value, k=key: find(a(v), k)
            elif self.take("["):
                start = None if self.peek(":") else self.conditional()
                if self.take(":"):
                    end = None if self.peek("]") else self.conditional()
                    self.want("]")
                    value = lambda v, a=value, s=start, e=end: there(a(v))[s and s(v) : e and e(v)]
                else:
                    self.want("]")
                    value = lambda v, a=value, k=start: find(a(v), k(v))
            else:
                return value

    def filtered(self, value):
        while True:
            if self.take("|"):
                name = self.tokens[self.at][1]
                self.at += 1
                listed = self.arguments() if self.take("(") else []
                value = lambda v, n=name, a=value, l=listed: apply(n, a(v), [x(v) for x in l])
            elif self.take("is"):
                negated = bool(self.take("not"))
                name = self.tokens[self.at][1]
                self.at += 1
                value = lambda v, n=name, a=value, neg=negated: test(n, a(v)) != neg
            else:
                return value


def number(x):
    return isinstance(x, (int, float))


def as_number(x):
    """Returns the value as a number, parsing numeric text."""
    if isinstance(x, str):
        if "," in x and re.fullmatch(r"\s*[-+]?\d[\d., ]*\d\s*", x):
            raise Unsure("regional notations of numbers")
        if not re.fullmatch(r"\s*[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?\s*", x):
            return None
        return int(x) if re.fullmatch(r"\s*[-+]?\d+\s*", x) else float(x)
    return x if number(x) and not isinstance(x, bool) else None


def as_boolean(x):
    """Returns the boolean that the string `x` spells, or None."""
    words = {"true": True, "yes": True, "on": True, "false": False, "no": False, "off": False}
    return words.get(x.strip().lower(), {0: False, 1: True}.get(as_number(x)))


def same(a, b):
    """Whether a == b. A string compares with a number or a boolean by value; two strings must be identical."""
    if isinstance(a, str) != isinstance(b, str):
        written, other = (a, b) if isinstance(a, str) else (b, a)
        if isinstance(other, bool):
            return as_boolean(written) is other
        return as_number(a) is not None and as_number(a) == as_number(b)
    return a == b


def in_order(a, b):
    """The operands of `<` for two strings: numbers if both are numeric, else the strings."""
    return (a, b) if None in (as_number(a), as_number(b)) else (as_number(a), as_number(b))


def truth(x):
    return bool(x) and not is_false_text(x)


def is_false_text(x):
    return isinstance(x, str) and as_boolean(x) is False


def logical(x):
    """The left operand of `or`, whose right one may be a default."""
    if is_false_text(x):
        raise Unsure("a text that is false before `or`")
    return x


def same_fields(a, b):
    """As `same`, in an expression, where two fields that spell one number differently are an error."""
    if isinstance(a, str) and isinstance(b, str) and a != b and as_number(a) is not None and same(a, as_number(b)):
        raise Unsure("two spellings of one number")
    return same(a, b)


def there(x):
    if x is UNDEFINED:
        raise Fail("undefined value")
    return x


def find(whole, key):
    if whole is UNDEFINED:
        raise Fail("a part of an undefined value")
    try:
        if isinstance(whole, dict):
            return whole.get(key, UNDEFINED)
        if isinstance(whole, (list, str)) and isinstance(key, int):
            return whole[key]
    except IndexError:
        pass
    return UNDEFINED


def arithmetic(sign, a, b):
    a, b = there(a), there(b)
    if sign == "~":
        return text(a) + text(b)
    if any(isinstance(x, str) and as_number(x) is not None for x in (a, b)):
        # Strings from the data count as numbers; strings that the expression builds do not.
        raise Unsure("arithmetic with text that holds a number")
    if number(a) and number(b):
        try:
            value = {
                "+": lambda: a + b,
                "-": lambda: a - b,
                "*": lambda: a * b,
                "/": lambda: a / b,
                "//": lambda: a // b,
                "%": lambda: a % b,
                "**": lambda: a**b,
            }[sign]()
        except (ZeroDivisionError, OverflowError) as error:
            raise Fail(str(error)) from error
        if isinstance(value, int) and not -(2**63) <= value < 2**64 or isinstance(value, float) and abs(value) > 1e15:
            raise Unsure("numbers beyond what every reader of JSON keeps")
        return value
    if sign == "+" and type(a) is type(b) and isinstance(a, (str, list)):
        return a + b
    if sign == "*" and isinstance(a, (str, list)) and type(b) is int:
        return a * b
    raise Fail(f"{type(a).__name__} {sign} {type(b).__name__}")


def compare(sign, a, b):
    a, b = there(a), there(b)
    if sign in ("==", "!="):
        return same_fields(a, b) == (sign == "==")
    if sign in ("in", "not in"):
        if isinstance(b, str) and not isinstance(a, str) or not isinstance(b, (str, list, dict)):
            raise Unsure("`in` of other kinds")
        found = any(same_fields(a, item) for item in b) if isinstance(b, list) else a in b
        return found == (sign == "in")
    if isinstance(a, str) and isinstance(b, str):
        a, b = in_order(a, b)
    elif isinstance(a, str) or isinstance(b, str):
        a, b = as_number(a), as_number(b)
        if a is None or b is None:
            return False
    elif not (number(a) and number(b)):
        raise Unsure("the order of values of different kinds")
    return {"<": a < b, ">": a > b, "<=": a <= b, ">=": a >= b}[sign]


def text(x):
    """A value as Python prints it."""
    if isinstance(x, float) and x != 0 and not 1e-4 <= abs(x) < 1e15:
        raise Unsure("the text of very small and large numbers")
    return x if isinstance(x, str) else str(there(x))


def test(name, x):
    if name == "defined":
        return x is not UNDEFINED
    if name == "undefined":
        return x is UNDEFINED
    if name == "none":
        return x is None
    there(x)
    if name in ("odd", "even"):
        if type(x) is not int:
            raise Unsure("odd and even of what is no integer")
        return x % 2 == (name == "odd")
    kinds = {"string": str, "number": (int, float), "mapping": dict, "sequence": (list, str)}
    if name in kinds:
        return isinstance(x, kinds[name])
    raise Unsure(f"test {name}")


def apply(name, x, arguments):
    if name == "default":
        return arguments[0] if x is UNDEFINED else x
    x = there(x)
    if x is None and name in ("length", "abs"):
        raise Fail(f"{name} of null")
    if x is None and name == "sum":
        # silent: null counts as an empty list here.
        return 0
    if name == "string":
        return text(x)
    if isinstance(x, str):
        if name in ("upper", "lower"):
            return getattr(x, name)()
        if name == "replace":
            return x.replace(*arguments)
    if isinstance(x, (str, list, dict)) and name == "length":
        return len(x)
    if number(x) and name == "abs":
        return abs(x)
    if isinstance(x, list):
        if name in ("first", "last"):
            return x[0 if name == "first" else -1] if x else UNDEFINED
        if any(item is UNDEFINED for item in x) and name not in ("list", "reverse"):
            raise Fail(f"{name} of an undefined value")
        if name == "join":
            return (arguments[0] if arguments else "").join(text(item) for item in x)
        if name == "list":
            return x
        if name == "reverse":
            return x[::-1]
        if name in ("sum", "sort", "min", "max", "unique"):
            if not (all(type(i) in (int, float) for i in x) or all(isinstance(i, str) for i in x) and name != "sum"):
                raise Unsure(f"{name} of other kinds")
            if any(isinstance(i, str) and as_number(i) is not None for i in x):
                raise Unsure(f"{name} of texts that hold numbers")
            if name == "sort" and any(isinstance(i, str) and i != i.lower() for i in x):
                raise Unsure("upper and lower case")
            if name in ("min", "max") and not x:
                return UNDEFINED
            if name == "unique":
                if any(isinstance(i, str) and i != i.lower() for i in x):
                    raise Unsure("upper and lower case")
                return list(dict.fromkeys(x))
            return {"sum": sum, "sort": sorted, "min": min, "max": max}[name](x)
    raise Unsure(f"filter {name} of {type(x).__name__}")


def evaluate(source, variables):
    """The value of an expression."""
    value = compiled(source)(variables)
    if incomplete(value):
        raise Fail("the expression has no value")
    return value


def incomplete(value):
    if isinstance(value, (list, dict)):
        return any(map(incomplete, value.values() if isinstance(value, dict) else value))
    return value is UNDEFINED


def outside(source, sign):
    """Counts a character outside string literals."""
    return re.sub(r"'(?:\\.|[^'\\])*'", "", source).count(sign)


def fill(template, variables):
    """A template with `{{ expressions }}` and `{% for x in xs %}` without nesting."""

    def expressions(part, variables):
        opened = part.find("{{")
        if opened < 0:
            return part
        closed = part.find("}}", opened)
        # The braces of map literals can also be adjacent.
        while closed >= 0 and outside(part[opened + 2 : closed], "{") > outside(part[opened + 2 : closed], "}"):
            closed = part.find("}}", closed + 1)
        value = text(there(compiled(part[opened + 2 : closed])(variables)))
        return part[:opened] + value + expressions(part[closed + 2 :], variables)

    found, at = [], 0
    for match in re.finditer(r"\{% for (\w+) in (.*?) %\}(.*?)\{% endfor %\}", template, re.S):
        found.append(expressions(template[at : match.start()], variables))
        items = there(compiled(match[2])(variables))
        # silent: null counts as an empty list here.
        items = [] if items is None else items
        if not isinstance(items, list):
            raise Fail("no list to go through")
        found += [expressions(match[3], {**variables, match[1]: item}) for item in items]
        at = match.end()
    return "".join(found) + expressions(template[at:], variables)
