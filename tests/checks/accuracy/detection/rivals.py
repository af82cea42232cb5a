"""Methods that the detector does not use. Each returns a score for each value, from that value and earlier ones."""

import numpy as np
from krcf import RandomCutForest
from numpy.lib.stride_tricks import sliding_window_view


def spectral_residual(values: list[float]) -> list[float]:
    """The saliency of the last value in a window of 128, which five recent means continue."""
    windows = sliding_window_view(np.pad(values, (122, 0), mode="edge"), 123)
    windows = np.hstack([windows, windows[:, -6:-1].mean(axis=1, keepdims=True).repeat(5, axis=1)])
    spectrum = np.fft.fft(windows - windows.mean(axis=1, keepdims=True))[:, 1:]
    log_amplitude = np.log(np.abs(spectrum) + 1e-8)
    smooth = sum(np.roll(log_amplitude, shift, axis=1) for shift in (-1, 0, 1)) / 3
    saliency = np.abs(np.fft.ifft(np.pad(spectrum / np.exp(smooth), ((0, 0), (1, 0)))))
    return (saliency[:, 122] / (saliency[:, :122].mean(axis=1) + 1e-8)).tolist()


def random_cut_forest(values: list[float]) -> list[float]:
    """30 trees of 256 shingles of 4 values."""
    options = {"dimensions": 1, "shingle_size": 4, "num_trees": 30, "sample_size": 256, "output_after": 16}
    forest = RandomCutForest(options | {"random_seed": 1})
    scores = []
    for value in values:
        # The forest answers 0 until it has enough values, and about 1 for an ordinary one.
        scores.append(forest.score([value]) or 1.0)
        forest.update([value])
    return scores


RIVALS = {"spectral residual": spectral_residual, "random cut forest": random_cut_forest}
