"""The globals of a worker, for functions that are pickled by value (with their code).

The *program*, or *caller*, is the user's process, and the *script* is its main module. A *main
guard* is ``if __name__ == "__main__":``. A *variable* is a global or an attribute of a class.

A call brings an *offer* for each global that it uses: the program's value, and a version that
counts the program's changes. While the call is unpickled, ``call_by_value.py`` passes the offers to
``receive``. Some values are still incomplete then, so the decision waits until ``before_call``. The
rule is in ``merge_rule.py``: the call gets the program's value, unless the worker has *stored*
(changed) the global and the program has not changed it since. Changes are found with *snapshots*,
which are hashes of the content.

The rule also applies to an attribute of the script's classes, if the function's code mentions the
attribute, the class or a subclass. In a script with a main guard, the rule applies separately to
each item of a global dict and each attribute of a global object. An operation that leaves the value
as it was does not count as a change, such as assigning the same value, clearing an empty cache, or
setting the same random seed again.

Suppose that the submitted function is a lambda, and calls a function that workers can import. The
lambda is pickled by value, but the importable function by name, and so that function sees the
worker's globals. But if both come from one module and the lambda uses one of its globals, too, both
see the program's value for the whole call. Afterwards the worker's imported value is put back,
unless the call has changed the global.

If the snapshots cannot tell who has changed a global, the global is *in doubt*, and the program
gets one warning that names it. ``merge_rule.py`` lists these cases.
"""

import atexit
import gc
import sys
from types import FunctionType, ModuleType
from typing import Any

from balancer.executor.globals import snapshots
from balancer.executor.globals.digests import ATOMS
from balancer.executor.globals.merge_rule import Variable
from balancer.executor.globals.shared_objects import replace_parts
from balancer.executor.globals.snapshots import MISSING, SET_BY_IMPORT, Missing
from balancer.executor.globals.versions import Key, Offer
from balancer.executor.pickling import has_cloudpickle


class Namespace:
    """The variables of a module or of a class in this worker."""

    def __init__(self, owner: Any, *, is_imported: bool, by_item: bool = False) -> None:
        self.owner, self._by_item = owner, by_item
        self._bases = snapshots.take_all(self.values, by_item=by_item)
        self.variables: dict[str, Variable] = {}
        self.initial: dict[str, Any] = {}
        """The values that the initializer has stored, by name. This is filled only for the joblib
        backend."""
        self.is_imported, self.calls_before = is_imported, _state.calls

    @property
    def values(self) -> Any:
        return vars(self.owner) if isinstance(self.owner, type) else self.owner

    def variable(self, name: str) -> Variable:
        if name not in self.variables:
            base = self._bases.pop(name, MISSING)
            is_imported = self.is_imported and base is not MISSING
            options = {"is_imported": is_imported, "by_item": self._by_item}
            self.variables[name] = Variable(self.owner, name, base, **options)
            if base.full is None and self.calls_before == _state.calls:
                # No call has begun since the first, partial snapshot was taken, so the value is
                # still unchanged, and a snapshot of all of it can be taken now.
                self.variables[name].complete_snapshot()
        return self.variables[name]

    def distrust(self) -> None:
        """Mark the snapshots as incomplete, because they were taken only after a call had imported
        the module, and may include what that call has stored."""
        self._bases = {name: base._replace(full=None) for name, base in self._bases.items()}
        self.calls_before = -1


class _State:
    """What this worker knows about its globals."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.is_tracking = self.by_item = False
        self.calls = 0
        """How many calls have begun in this worker. The initializer counts as a call."""
        self.seen_modules: set[str] = set()
        self.namespaces: dict[str | int, Namespace] = {}
        self.superseded: list[tuple[Namespace, Namespace]] = []
        """Pairs of a stand-in namespace and the real one. The stand-in held a module's globals
        while the worker had not imported that module. After the call, what was stored in it moves
        to the real namespace.
        """
        self.offers: dict[Variable, tuple[Offer, Any]] = {}
        """For each variable that the current call has brought: the caller's offer, and the value
        that the worker had before."""
        self.functions: list[FunctionType] = []
        self.is_decided = False


_state = _State()
classes: dict[type, Namespace] = {}
"""The namespace of each of the program's classes in this worker, whether the class was imported
from the script or came with a call."""


def _forget() -> None:
    _state.reset()
    classes.clear()


# Our records refer to the globals of the program's modules. If they were kept until the end, Python
# would finalize those globals only after it has removed the builtins. An open ZipFile, for example,
# could then not finish writing its file.
atexit.register(_forget)


# --- called by the worker's loop ------------------------------------------------------------------


def begin(*, by_item: bool) -> None:
    """Start to track this worker's globals, and take the first snapshots. ``by_item`` tracks each
    item of the script's globals separately; it is set if the worker has the script's globals,
    through an import or a fork.
    """
    # If this worker was forked from another worker, it has inherited that worker's records.
    _forget()
    _state.is_tracking, _state.by_item = has_cloudpickle(), by_item
    _record_new_modules()


def before_call() -> None:
    """Decide for each variable that the call has brought whether it gets the caller's value or
    keeps the worker's."""
    if len(sys.modules) != len(_state.seen_modules):
        _record_new_modules()
    if _state.offers:
        _decide()
    _state.calls += 1


def in_doubt() -> list[str]:
    """Return the names of the current call's variables that are in doubt, which means that the
    worker cannot tell whether the call should get the caller's value or the worker's."""
    return [_name_of(one) for one in _state.offers if one.is_in_doubt] if _state.offers else []


def after_call(*, restores: bool = True) -> None:
    """Put back the imported values that were replaced for the call."""
    if _state.offers or _state.functions:
        for variable, (_, own) in _state.offers.items():
            if _state.is_decided:
                variable.restore(is_wanted=restores)
            else:
                variable.put(own)
            variable.is_in_doubt = False
        _state.offers = {}
        _state.functions = []
        _state.is_decided = False
    if len(sys.modules) != len(_state.seen_modules):
        for namespace in _record_new_modules():
            namespace.distrust()
    while _state.superseded:
        _move_stored(*_state.superseded.pop())


def after_initializer(*, is_for_joblib: bool) -> None:
    """Note what the initializer has stored."""
    # After a call, the worker's imported values would be put back. After the initializer, keep the
    # caller's values that came with it instead. Every worker runs the initializer, so all workers
    # still have the same globals.
    after_call(restores=False)
    for namespace in {*_state.namespaces.values(), *classes.values()}:
        for name, value in list(namespace.values.items()):
            if name not in SET_BY_IMPORT and namespace.variable(name).look_after_initializer():
                namespace.initial |= {name: value} if is_for_joblib else {}
    _state.is_tracking &= not is_for_joblib


def _record_new_modules() -> list[Namespace]:
    """Begin to track the program's newly imported modules, and return their namespaces. Libraries
    are not tracked: a function of a library that is pickled by value gets copies of the caller's
    globals.
    """
    names, recorded = set(sys.modules.copy()), []
    new_names = names - _state.seen_modules if _state.is_tracking else ()
    for name, values in snapshots.own_modules(new_names):
        earlier = _state.namespaces.get(name)
        by_item = _state.by_item and name == "__main__"
        values = _globals_of_script(values) if name == "__main__" else values
        recorded.append(Namespace(values, is_imported=True, by_item=by_item))
        _state.namespaces[name] = recorded[-1]
        _state.superseded += [(earlier, recorded[-1])] if earlier else []
        for kind in snapshots.script_classes(values) if name == "__main__" else ():
            classes[kind] = Namespace(kind, is_imported=True)
    _state.seen_modules = names
    return recorded


def _globals_of_script(main: dict[str, Any]) -> dict[str, Any]:
    """Return the dict that the script's functions use as their globals. In a spawned worker that is
    not ``main``, which multiprocessing fills with a copy, so the dict must be found through one of
    the functions.
    """
    own = (value for name, value in main.items() if not name.startswith("__"))
    if main["__name__"] == "__mp_main__" and any(map(_may_hold_a_function, own)):
        for find_objects in (main.values, gc.get_objects):
            for candidate in find_objects():
                if (
                    type(candidate) is FunctionType
                    and candidate.__globals__.get("__name__") == "__mp_main__"
                ):
                    return candidate.__globals__
    return main


def _may_hold_a_function(value: Any) -> bool:
    """Return False if the value certainly holds no function of the script. If that is so for all
    its globals, the slow search of all objects can be skipped."""
    if issubclass(type(value), type):
        return bool(value.__module__ == "__mp_main__")
    return type(value) not in (*ATOMS, ModuleType)


def _move_stored(old: Namespace, new: Namespace) -> None:
    new.initial |= old.initial
    for name, value in list(old.values.items()):
        if not name.startswith("__") and (variable := old.variable(name)).look():
            variable.owner, new.variables[name] = new.owner, variable
            variable.put(value)


def _name_of(variable: Variable) -> str:
    owner = variable.owner
    return f"{owner.__qualname__}.{variable.name}" if isinstance(owner, type) else variable.name


def _decide() -> None:
    offers = {variable: offer for variable, (offer, _) in _state.offers.items()}
    for variable, (_, own) in _state.offers.items():
        if own is not Missing or variable.base is not MISSING:
            variable.put(own)
    _state.is_decided = True
    stored = {one for one, offer in offers.items() if one.stays(offer.value, offer.version)}
    kept = _unstored_that_stay(offers, stored)
    own_by_id = {id(offers[one].value): one.value for one in stored | kept if one.is_same_object}
    for value in [*_state.functions, *(one.value for one in offers.values())] if own_by_id else ():
        replace_parts(value, own_by_id)
    for variable, offer in offers.items():
        if variable in stored:
            variable.merge(offer.value, offer.version)
        elif variable not in kept:
            variable.take(own_by_id.get(id(offer.value), offer.value))


def _unstored_that_stay(offers: dict[Variable, Offer], stored: set[Variable]) -> set[Variable]:
    """Return the variables that keep the worker's object although the worker has stored nothing in
    them.

    Other objects of the worker may refer to such an object, and would still refer to the old object
    if the variable got the caller's copy. If a variable must take the copy all the same, and shares
    an object with a variable that the worker has changed, it is marked as in doubt.
    """
    kept: set[Variable] = set()
    equal: set[Variable] = set()
    for variable in offers.keys() - stored:
        offer, is_imported = (
            offers[variable],
            variable.is_imported and variable.value is not Missing,
        )
        shares_changed = _is_any_changed(offer.sharers)
        if is_imported and variable.is_unchanged_by(offer.value):
            (kept if shares_changed else equal).add(variable)
        elif not is_imported and variable.is_current and _is_any_changed(offer.holders):
            kept.add(variable)
        else:
            variable.is_in_doubt |= shares_changed
    # ``equal`` has the variables that could keep the worker's object because it equals the
    # caller's. But variables that share an object must either all take the caller's copies or all
    # keep the worker's objects, or they would no longer share it. So if one of them takes its copy,
    # remove the others from ``equal``.
    pairs = [{one, other} for one in offers for other in _find(offers[one].sharers)]
    while parted := [p for p in pairs if p & equal and (p & offers.keys()) - equal - kept - stored]:
        equal.difference_update(*parted)
    return kept | equal


def _is_any_changed(keys: tuple[Key, ...]) -> bool:
    return any(one.is_same_object and one.look() for one in _find(keys))


def _find(keys: tuple[Key, ...]) -> list[Variable]:
    known = ((_state.namespaces.get(owner), name) for owner, name in keys)
    return [namespace.variable(name) for namespace, name in known if namespace]


# --- called while a call is unpickled -------------------------------------------------------------


def namespace_of(module: str, basic_globals: dict[str, Any]) -> Namespace:
    """Return the namespace that holds this worker's globals for the caller's module ``module``. If
    the worker does not track such a module, create a stand-in that has only ``basic_globals``, such
    as ``__name__``."""
    if module not in _state.namespaces:
        _state.namespaces[module] = Namespace(dict(basic_globals), is_imported=False)
    return _state.namespaces[module]


def namespace_of_class(kind: type, key: int) -> Namespace:
    """Return the namespace of a class's attributes, and register it under ``key``, the id of the
    class in the caller's process."""
    if kind not in classes:
        classes[kind] = Namespace(kind, is_imported=False)
    _state.namespaces[key] = classes[kind]
    return classes[kind]


def receive(namespace: Namespace, offers: dict[str, Offer], function: Any = None) -> None:
    """Record the caller's offers while a call is unpickled.

    Until ``before_call`` decides, each variable gets the caller's value, unless the worker has
    stored a value of its own. Unpickling may run functions that need these globals.
    """
    _state.functions += [function] if function else []
    for name, offer in offers.items():
        if (variable := namespace.variable(name)) not in _state.offers:
            _state.offers[variable] = offer, variable.value
            if not variable.look():
                variable.put(offer.value)


def initial_values(offered: list[tuple[Namespace, dict[str, Offer]]], function: Any = None) -> Any:
    """Return the values for the variables of the first namespace in ``offered``, by name.

    Each is the caller's value, unless the initializer has stored one and the program has not
    changed the variable. The joblib backend uses this instead of ``receive``.
    """
    own_by_id = {
        id(offers[name].value): namespace.initial[name]
        for namespace, offers in offered
        for name in _initial_names(namespace, offers)
        if namespace.variable(name).is_same_object
    }
    namespace, offers = offered[0]
    for value in [function, *(offer.value for offer in offers.values())] if own_by_id else ():
        replace_parts(value, own_by_id)
    values = {name: own_by_id.get(id(offer.value), offer.value) for name, offer in offers.items()}
    values |= {name: namespace.initial[name] for name in _initial_names(namespace, offers)}
    return {name: value for name, value in values.items() if value is not Missing}


def _initial_names(namespace: Namespace, offers: dict[str, Offer]) -> list[str]:
    return [name for name in namespace.initial.keys() & offers if not offers[name].version.changes]
