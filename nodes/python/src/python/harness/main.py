# The request loop: reads frames from one pipe and writes replies to another, never on descriptors 0 to 2.
import fcntl
import io
import os
import struct
import time

REQUEST = struct.Struct("<QBIQ")  # id, mode, length of the code, length of the inputs
REPLY = struct.Struct("<QBBIQ")  # id, failed, state, length of the prints, length of the body
INIT = 255
NODE = 254
CLEAN, THREADS, LARGE, CONTINUES = range(4)  # the state in a reply
SEPARATOR = b"\0"  # between the inputs of the calls of one request
REQUEST_SECONDS = 0.002  # no further call of a request starts after this time
PROTOCOL_DESCRIPTOR = 200  # and the one after it
SHARED_DESCRIPTOR = 202
SMALL = 65536
F_SETPIPE_SZ = 1031
PIPE_SIZE = 1 << 18
SPARE = 1 << 20  # freed on MemoryError, so that a reply can still be sent


class Sink(io.BufferedIOBase):
    """Captures printed output up to a limit and records whether it was truncated."""

    def __init__(self, limit):
        self.limit, self.kept, self.cut = limit, bytearray(), False

    def writable(self):
        return True

    def write(self, data):
        size = len(data)
        room = self.limit - len(self.kept)
        if size > room:
            self.cut = True
            data = bytes(data[:room]) if room > 0 else b""
        self.kept += data
        return size

    def close(self):
        pass

    def take(self):
        kept, self.kept = bytes(self.kept), bytearray()
        if self.cut:
            kept += b"\n[output cut after %d bytes]" % self.limit
            self.cut = False
        return kept


def move_protocol():
    """Moves the pipes off the standard descriptors, which user code uses."""
    reading = fcntl.fcntl(0, fcntl.F_DUPFD_CLOEXEC, PROTOCOL_DESCRIPTOR)
    writing = fcntl.fcntl(1, fcntl.F_DUPFD_CLOEXEC, PROTOCOL_DESCRIPTOR)
    for pipe in (reading, writing):
        try:
            fcntl.fcntl(pipe, F_SETPIPE_SZ, PIPE_SIZE)
        except OSError:
            pass  # only an optimisation
    null = os.open("/dev/null", os.O_RDWR)
    os.dup2(null, 0)
    os.dup2(null, 1)
    os.close(null)
    return reading, writing


def write_all(descriptor, data, write=os.write):
    left = memoryview(data)
    while left:
        left = left[write(descriptor, left) :]


class Replies:
    """Collects the replies to one request, because each write wakes the other side."""

    def __init__(self, descriptor):
        self.descriptor, self.unsent = descriptor, []

    def add(self, number, failed, state, printed, body):
        self.unsent += (REPLY.pack(number, failed, state, len(printed), len(body)), printed)
        if len(body) <= SMALL:
            self.unsent.append(body)
        else:
            self.send()
            write_all(self.descriptor, body)

    def send(self):
        unsent, self.unsent = self.unsent, []
        write_all(self.descriptor, b"".join(unsent))


def has_threads():
    threading = sys.modules.get("threading")
    return threading is not None and threading.active_count() > 1


def state_after(memory):
    """Returns whether threads are still running, or half of the memory may be used.

    The peak that the kernel reports can be inherited from the parent process, so the Rust side
    verifies a high value.
    """
    if has_threads():
        return THREADS
    try:
        import resource
    except ImportError:
        return CLEAN
    return LARGE if resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024 > memory // 2 else CLEAN


def console(sink):
    return io.TextIOWrapper(sink, encoding="utf-8", errors="backslashreplace", write_through=True)


def open_shared_memory():
    """Returns the descriptor of a new file in memory, if the system has them. Not every Python has os.memfd_create."""
    library = c_library()[1]
    descriptor = library.memfd_create(b"kailash", 0) if hasattr(library, "memfd_create") else -1
    if descriptor < 0:
        return ()
    os.dup2(descriptor, SHARED_DESCRIPTOR, inheritable=False)
    os.close(descriptor)
    return (SHARED_DESCRIPTOR,)


SESSIONS = []  # the one of a `Python` node, once it is loaded


def run_node(modules, message):
    """Passes a message to the harness of a `Python` node, whose modules come with the first."""
    if modules:
        sys.modules["_kailash"] = MODULE("_kailash")
        for name, source in json.loads(modules):
            module = sys.modules["_kailash." + name] = MODULE("_kailash." + name)
            module.__package__ = "_kailash"
            exec(compile(source, "<%s>" % module.__name__, "exec"), module.__dict__)
        SESSIONS.append(module.Session(sys.modules["__main__"]))
    return SESSIONS[0].handle(message)


def prepare(code, program, keep):
    settings = json.loads(code)
    end_with_parent()
    if settings["shared"]:
        keep += open_shared_memory()
    if settings["sandbox"]:
        seal(settings["seccomp"], program, keep)
    os.dup2(0, 2)
    return settings


def serve(leave=os._exit, now=time.monotonic):
    reading, writing = move_protocol()
    pipe = open(reading, "rb", closefd=False)
    replies = Replies(writing)
    sink, text, memory, body = None, None, 0, None
    spare = bytearray(SPARE)
    waiting = []  # the inputs of the further calls of the request, the next one last
    while True:
        if not waiting:
            head = pipe.read(REQUEST.size)
            if len(head) < REQUEST.size:
                leave(0)
            number, mode, code_size, inputs_size = REQUEST.unpack(head)
            code, deadline = "", now() + REQUEST_SECONDS
        try:
            if not waiting:
                code = pipe.read(code_size).decode("utf-8")
                inputs = pipe.read(inputs_size)
                waiting = [inputs] if mode in (INIT, NODE) else inputs.split(SEPARATOR)[::-1]
            inputs = waiting.pop()
            if mode == INIT:
                settings = prepare(code, inputs, (reading, writing))
                memory, sink = settings["memory"], Sink(settings["printed"])
                failed, body = 0, b"null"
            else:
                if text is None or text.closed:
                    text = console(sink)
                sys.stdout = sys.stderr = sys.__stdout__ = sys.__stderr__ = text
                failed, body = 0, run_node(code, inputs) if mode == NODE else run(mode, code, inputs)
        except Unavailable as error:
            failed, body = 1, json.dumps({"kind": "unavailable", "missing": str(error)}).encode()
        except MemoryError as error:
            spare = body = None
            error.__traceback__ = None  # its frames hold what filled the memory
            failed, body = 1, OUT_OF_MEMORY
        except BaseException as error:
            failed, body = 1, json.dumps(failure_of(error, code)).encode()
        printed = b"" if sink is None else sink.take()
        inputs = None

        # The pool replaces a worker that has threads or has run out of memory, so no further call may start in it.
        if waiting and now() < deadline and spare is not None and not has_threads():
            replies.add(number, failed, CONTINUES, printed, body)
        else:
            code, waiting = None, []
            replies.add(number, failed, state_after(memory) if mode != INIT else CLEAN, printed, body)
            replies.send()
        body = None


if __name__ == "__main__":
    serve()
