"""A real Chromium without a screen, driven as a person would drive it."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.waiting import PATIENCE_S, wait_until

if TYPE_CHECKING:
    from selenium.webdriver import Chrome
    from selenium.webdriver.remote.webelement import WebElement

ENTER, ESCAPE, TAB = "\ue007", "\ue00c", "\ue004"
"""The codes of these keys in WebDriver."""
SWITCHES = (
    "--headless=new",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-dev-shm-usage",
)


@contextmanager
def chromium(profile: Path, width: int = 1280, height: int = 900) -> Iterator[Browser]:
    """Skips the test where there is none."""
    browser, driver = shutil.which("chromium"), shutil.which("chromedriver")
    if browser is None or driver is None:
        pytest.skip("chromium or chromedriver is not installed: apt-get install chromium-driver")
    from selenium import webdriver  # slow to import, and not installed for the quick tests

    options = webdriver.ChromeOptions()
    options.binary_location = browser
    for switch in (*SWITCHES, f"--user-data-dir={profile}", f"--window-size={width},{height}"):
        options.add_argument(switch)
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    service = webdriver.ChromeService(driver)
    started = webdriver.Chrome(options=options, service=service)
    try:
        started.set_script_timeout(PATIENCE_S)
        yield Browser(started)
    finally:
        started.quit()


class Browser:
    def __init__(self, driver: Chrome) -> None:
        self.driver = driver

    def open(self, url: str) -> None:
        self.driver.get(url)

    @contextmanager
    def at_width(self, width: int) -> Iterator[None]:
        """Show the page as a device of this width does. A window cannot be as narrow as a phone."""
        device = {"width": width, "height": 844, "deviceScaleFactor": 1, "mobile": False}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", device)
        try:
            yield
        finally:
            self.driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})

    def find(self, selector: str) -> WebElement:
        return self.driver.find_element("css selector", selector)

    def click(self, selector: str) -> None:
        """Click the element once it is visible and enabled. A click at its place could miss it,
        because news of the cluster move the parts of the page."""
        script = """const element = document.querySelector(arguments[0]);
            if (!element?.checkVisibility() || element.disabled) return false;
            element.focus();
            element.click();
            return true;"""
        wait_until(lambda: self.run(script, selector), what=f"a click on {selector}")

    def drag(self, start: tuple[float, float], end: tuple[float, float], clicks: int = 1) -> None:
        """Press the mouse button at one place and release it at another, or at the same."""
        for number in range(1, clicks + 1):
            for kind, (x, y) in (("Pressed", start), ("Moved", end), ("Released", end)):
                mouse = {"type": f"mouse{kind}", "x": x, "y": y, "button": "left"}
                self.driver.execute_cdp_cmd(
                    "Input.dispatchMouseEvent", mouse | {"clickCount": number}
                )

    def corner(self, selector: str) -> tuple[float, float]:
        """Return a place just inside the element's upper left corner."""
        script = "return document.querySelector(arguments[0]).getBoundingClientRect().toJSON()"
        box = self.run(script, selector)
        return box["x"] + 8, box["y"] + 8

    def press(self, *keys: str) -> None:
        """Type into whatever has the focus."""
        from selenium.webdriver import ActionChains

        ActionChains(self.driver).send_keys(*keys).perform()

    def count(self, selector: str) -> int:
        return len(self.driver.find_elements("css selector", selector))

    def run(self, script: str, *arguments: Any) -> Any:
        return self.driver.execute_script(script, *arguments)

    def run_and_wait(self, script: str, *arguments: Any) -> Any:
        """The script calls its last argument with what it has found out."""
        return self.driver.execute_async_script(script, *arguments)

    def text(self, selector: str) -> str:
        """In one look: between two the page may have changed."""
        found = self.run("return document.querySelector(arguments[0])?.innerText ?? ''", selector)
        return str(found)

    def wait_for_text(self, selector: str, text: str) -> None:
        wait_until(lambda: text in self.text(selector), what=f"{text!r} in {selector}")

    def complaints(self) -> list[str]:
        """Errors and broken rules that the browser wrote to its console since the last look."""
        entries = self.driver.get_log("browser")  # type: ignore[no-untyped-call]
        return [entry["message"] for entry in entries if entry["level"] in ("SEVERE", "WARNING")]
