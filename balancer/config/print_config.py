"""Write a configuration as the text of a configuration file, for ``--print-config``."""

from balancer.config.cluster import Config
from balancer.config.options import OPTIONS
from balancer.config.worker_variables import Variables
from balancer.core.pool_settings import Policy


def to_toml(config: Config) -> str:
    """Return the text of a file that ``--config`` reads as the same configuration."""
    import json

    # The JSON form of a string is valid TOML, too, except for the character DEL.
    def quote(value: str | tuple[str, ...]) -> str:
        return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")

    def env_line(variables: Variables) -> str:
        pairs = ", ".join(f"{quote(name)} = {quote(value)}" for name, value in variables)
        return f"env = {{{pairs}}}"

    lines = []
    for option in OPTIONS:
        if option.field:
            owner = config if hasattr(config, option.field) else config.limits
            text = option.kind.write(getattr(owner, option.field))
            lines.append(f"{option.name} = {text if option.kind.is_bare else quote(text)}")
    for pool in config.pools:
        lines += ["", "[[pool]]", f"name = {quote(pool.name)}"]
        if pool.handler is not None:
            lines += [f"handler = {quote(pool.handler)}", f"workers = {pool.workers}"]
        else:
            lines += [f"endpoints = {quote(pool.endpoints)}", f"probe = {str(pool.probe).lower()}"]
        if pool.routes:
            lines.append(f"routes = {quote(pool.routes)}")
        if pool.weight is not None:
            lines.append(f"weight = {pool.weight}")
        if pool.policy is not Policy.RECENT:
            lines.append(f"policy = {quote(pool.policy)}")
        if pool.overflow is not None:
            lines.append(f"overflow = {quote(pool.overflow)}")
        if pool.on_empty is not None:
            lines.append(f"on_empty = {quote(pool.on_empty)}")
        if pool.env:
            lines.append(env_line(pool.env))
        for variables in pool.worker:
            lines += ["", "[[pool.worker]]", env_line(variables)]
    return "\n".join(lines) + "\n"
